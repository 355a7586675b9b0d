// Chooses the program `barnabas`: the one in BARNABAS_BIN, else this package's bundle, else the one on the PATH.
// A release lists its bundles in bundles.json; in a clone that list is empty.
"use strict";

const fs = require("node:fs");
const path = require("node:path");
const { cachedProgram } = require("./cache.js");

/** @type {{ version: string, semver: string, sha256: Record<string, string> }} */
const release = JSON.parse(fs.readFileSync(path.join(__dirname, "bundles.json"), "utf8"));

function platform() {
  const arch = process.arch.replace(/^x64$/, "x86_64").replace("arm64", "aarch64");
  const system = process.platform.replace("darwin", "macos").replace("win32", "windows");
  // Debian can have musl beside glibc, and Alpine a stand-in for glibc's loader.
  const isMusl = fs.existsSync(`/lib/ld-musl-${arch}.so.1`) && !fs.existsSync("/etc/ld.so.conf");
  return `${isMusl ? "musl" : system}-${arch}`;
}

/** npm puts this package's own `barnabas` first on the PATH, which would only start itself again. */
function onPath() {
  const name = process.platform === "win32" ? "barnabas.exe" : "barnabas";
  const files = (process.env.PATH ?? "").split(path.delimiter).map((folder) => path.join(folder, name));
  const found = files.filter(isExecutable);
  const program = found.find((file) => path.basename(fs.realpathSync(file)) !== "cli.js" && !isShim(file));
  if (found.length && !program) throw new Error(`there is no barnabas on the PATH; ${installHint()}`);
  return program ?? "barnabas";
}

/** @param {string} file */
function isExecutable(file) {
  try {
    fs.accessSync(file, fs.constants.X_OK);
    return fs.statSync(file).isFile();
  } catch {
    return false;
  }
}

/** pnpm and Yarn install a script in place of a link. @param {string} file */
function isShim(file) {
  return path.dirname(file).endsWith(path.join("node_modules", ".bin"));
}

function findProgram() {
  if (process.env.BARNABAS_BIN === "barnabas") return onPath();
  if (process.env.BARNABAS_BIN) return process.env.BARNABAS_BIN;
  const sha256 = release.sha256[platform()];
  if (!sha256) return onPath();
  const name = `barnabas-${release.version}-${platform()}`;
  let manifest;
  try {
    manifest = require.resolve(`barnabas-testing-${platform()}/package.json`);
  } catch {
    process.emitWarning(`the bundle is missing, so the PATH's barnabas runs; ${installHint()}`);
    return onPath();
  }
  return cachedProgram(name, sha256, path.join(path.dirname(manifest), `${name}.tar.gz`));
}

/** Says how to repair a program that is in the cache. @param {string} program */
function repairHint(program) {
  const folder = /(.*[/\\]bundles[/\\]barnabas-[^/\\]+)[/\\]bin[/\\]/.exec(program)?.[1];
  const advice = "If programs may not run there, set BARNABAS_CACHE to another folder.";
  return folder ? `\nIf the bundle is damaged, delete ${folder} to have it unpacked again. ${advice}` : "";
}

/** Says how to get the program on this platform. */
function installHint() {
  const orElse = "and put barnabas on the PATH, or set BARNABAS_BIN to the program's path";
  if (!release.version) return `install Barnabas with \`pipx install PATH_OF_ITS_CLONE\` ${orElse}`;
  if (release.sha256[platform()]) {
    return (
      `install the optional package barnabas-testing-${platform()}@${release.semver} with ` +
      "`npm install --include=optional` and leave BARNABAS_BIN unset, or set it to the program's path"
    );
  }
  const file = /^musl-(x86_64|aarch64)$/.test(platform())
    ? `${platform().replace("musl-", "-cp314-abi3-musllinux_1_2_")}.whl`
    : ".tar.gz";
  const command = `pipx install './barnabas-${release.version}${file}[web,registry,testing]'`;
  return `there is no bundle for ${platform()}. In the release's folder, run \`${command}\` ${orElse}`;
}

module.exports = { findProgram, installHint, repairHint };
