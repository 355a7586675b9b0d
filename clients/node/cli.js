#!/usr/bin/env node
// `npx barnabas`: runs the command of this package's bundle, with its arguments and exit code.
"use strict";

const { spawn } = require("node:child_process");
const { constants } = require("node:os");
const { findProgram, installHint, repairHint } = require("./program.js");

function main() {
  if (process.env.BARNABAS_NPX_PID === String(process.ppid)) {
    throw new Error("this command would start itself; set BARNABAS_BIN to the path of Barnabas itself");
  }
  // A wrapper that the library has started means the PATH's `barnabas`, but npm puts this one first.
  const wrapper = process.env.BARNABAS_BIN;
  if (wrapper && wrapper === process.env.BARNABAS_STARTED_BIN) process.env.BARNABAS_BIN = "barnabas";
  const program = findProgram();
  const env = { ...process.env, BARNABAS_NPX_PID: String(process.pid) };
  const child = spawn(program, process.argv.slice(2), { stdio: "inherit", env });
  // A terminal sends Ctrl-C to the command too, and a second one would cut its shutdown short.
  process.on("SIGINT", () => process.stdin.isTTY || child.kill("SIGINT"));
  process.on("SIGTERM", () => child.kill("SIGTERM"));
  process.on("SIGHUP", () => child.kill("SIGHUP"));
  child.on("exit", (code, signal) => process.exit(signal ? 128 + constants.signals[signal] : code));
  child.on("error", (error) => fail(`${error.message}; ${repairHint(program) || installHint()}`));
}

/** @param {string} message */
function fail(message) {
  console.error(`barnabas: ${message}`);
  process.exit(1);
}

try {
  main();
} catch (error) {
  fail(/** @type {Error} */ (error).message);
}
