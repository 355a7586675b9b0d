// The connection to this process's `barnabas test-server`, which exits with its brokers when the process does.
"use strict";

const childProcess = require("node:child_process");
const { createInterface } = require("node:readline");
const { findProgram, installHint, repairHint } = require("./program.js");

// The server cannot say which request a longer line was.
const LINE_BYTES_MAX = 256 * 1024 * 1024;

// Jest gives each test file its own modules and globals. Only Node's own modules are shared.
const SHARED = Symbol.for("barnabas-testing.server");

class BarnabasError extends Error {
  name = "BarnabasError";

  /** @param {string} message @param {string} type */
  constructor(message, type) {
    super(message);
    this.type = type;
  }
}

/** Hands out responses as text, so that each Jest file parses them into objects of its own realm. */
class Server {
  /** @type {string | undefined} */
  failure;
  /** @type {Map<number, (line?: string) => void>} */
  #pending = new Map();
  /** The pending calls that only wait until an observer is needed. @type {Set<number>} */
  #idle = new Set();
  #lastId = 0;
  #child;

  /** @param {string} program */
  constructor(program) {
    const env = { ...process.env, BARNABAS_STARTED_BIN: program };
    // On Windows, Node.js kills an attached child when it exits, which would leave the brokers' data behind.
    const options = { env, detached: process.platform === "win32", windowsHide: true };
    const child = (this.#child = childProcess.spawn(program, ["test-server"], options));
    let stderr = "";
    child.stderr.setEncoding("utf8").on("data", (text) => (stderr = (stderr + text).slice(-4096)));
    child.stdin.on("error", () => {}); // the "close" event says why
    const repair = repairHint(program);
    child.on("error", (error) =>
      this.#fail(`cannot run ${program}: ${error.message}; ${repair || installHint()}`),
    );
    child.on("close", (code, signal) =>
      this.#fail(`\`${program} test-server\` has exited (${signal ?? code}): ${stderr}${repair}`),
    );
    createInterface({ input: child.stdout }).on("line", (line) => this.#receive(line));
  }

  /** @param {string} method @param {object} params @param {(line?: string) => void} done */
  send(method, params, done) {
    if (this.failure) return done();
    const id = ++this.#lastId;
    const line = `${JSON.stringify({ jsonrpc: "2.0", id, method, params })}\n`;
    if (Buffer.byteLength(line) >= LINE_BYTES_MAX) {
      throw new RangeError(`${method}: a request must be under ${LINE_BYTES_MAX} bytes`);
    }
    this.#pending.set(id, done);
    if (method === "observer.next") this.#idle.add(id);
    this.#keepAlive();
    this.#child.stdin.write(line);
  }

  /** @param {string} line */
  #receive(line) {
    let id;
    try {
      id = JSON.parse(line).id;
    } catch {
      return; // a wrapper script printed something
    }
    this.#pending.get(id)?.(line);
    this.#pending.delete(id);
    this.#idle.delete(id);
    this.#keepAlive();
  }

  /** @param {string} reason */
  #fail(reason) {
    this.failure ??= reason;
    for (const done of this.#pending.values()) done();
    this.#pending.clear();
  }

  /** Only a call in progress keeps the process from exiting. */
  #keepAlive() {
    /** @type {any[]} */
    const handles = [this.#child, this.#child.stdin, this.#child.stdout, this.#child.stderr];
    for (const handle of handles) handle[this.#pending.size > this.#idle.size ? "ref" : "unref"]();
  }
}

/** @typedef {(method: string, params?: object) => Promise<any>} Call */

/**
 * Returns a function that calls this process's server, which is started if none is running.
 * @returns {Call}
 */
function connect() {
  const holder = /** @type {{ [SHARED]?: Server }} */ (childProcess);
  if (!holder[SHARED] || holder[SHARED].failure) {
    try {
      holder[SHARED] = new Server(findProgram());
    } catch (error) {
      throw new BarnabasError(/** @type {Error} */ (error).message, "ServerError");
    }
  }
  const server = holder[SHARED];
  return async (method, params = {}) => {
    const line = await new Promise((resolve) => server.send(method, params, resolve));
    if (line === undefined) throw new BarnabasError(String(server.failure), "ServerError");
    const { result, error } = JSON.parse(line);
    if (error) throw new BarnabasError(`${method}: ${error.message}`, error.data.type);
    return result ?? undefined;
  };
}

module.exports = { BarnabasError, connect };
