// Unpacks a bundle into the user's cache, by the steps in docs/reference/platforms.md. It blocks, so that
// concurrent calls start one server, and fake timers cannot stall it.
"use strict";

const { createHash } = require("node:crypto");
const fs = require("node:fs");
const os = require("node:os");
const path = require("node:path");
const zlib = require("node:zlib");

const CLAIM_MS = 20_000;
const SCAN_MS = 10_000;
const POLL_MS = 50;
const BLOCK_BYTES = 512;
const IS_WINDOWS = process.platform === "win32";

function userFolder() {
  const { XDG_CACHE_HOME, LOCALAPPDATA } = process.env;
  const chosen = XDG_CACHE_HOME || (IS_WINDOWS && LOCALAPPDATA);
  if (chosen) return path.join(chosen, "barnabas");
  if (!path.isAbsolute(os.homedir())) throw new Error("there is no home directory");
  return path.join(os.homedir(), process.platform === "darwin" ? "Library/Caches" : ".cache", "barnabas");
}

/** Anybody can create this name first, and could then choose the program. */
function temporaryFolder() {
  const user = process.geteuid?.();
  const folder = path.join(process.env.TMPDIR || "/tmp", `barnabas-cache-${user}`);
  if (!fs.existsSync(folder)) fs.mkdirSync(folder, { recursive: true, mode: 0o700 });
  const found = fs.lstatSync(folder);
  if (!found.isDirectory() || found.uid !== user || found.mode & 0o077) {
    throw new Error(`${folder} is not this user's private folder`);
  }
  return folder;
}

/** @param {string} name @param {string} sha256 @param {string} archive */
function cachedProgram(name, sha256, archive) {
  const chosen = process.env.BARNABAS_CACHE;
  const failures = [];
  for (const cache of chosen ? [() => chosen] : IS_WINDOWS ? [userFolder] : [userFolder, temporaryFolder]) {
    try {
      const folder = path.resolve(cache(), "bundles", `${name}-${sha256.slice(0, 16)}`);
      if (!isComplete(folder)) install(name, sha256, archive, folder);
      return path.join(folder, "bin", IS_WINDOWS ? "barnabas.exe" : "barnabas");
    } catch (error) {
      failures.push(/** @type {Error} */ (error).message);
    }
  }
  const advice = "BARNABAS_CACHE chooses another folder, and BARNABAS_BIN another program";
  throw new Error(`cannot unpack the broker: ${failures.join("; ")}; ${advice}`);
}

/** @param {string} file */
function canRun(file) {
  try {
    fs.accessSync(file, fs.constants.X_OK);
    return true;
  } catch {
    return false;
  }
}

/** @param {string} folder */
function isComplete(folder) {
  try {
    const lines = fs.readFileSync(path.join(folder, "CONTENTS"), "utf8").trimEnd().split("\n");
    const isIntact = (/** @type {string} */ line) => {
      const [kind, size, ...name] = line.split(" ");
      const file = path.join(folder, name.join(" "));
      return fs.statSync(file).size === Number(size) && (kind !== "x" || canRun(file));
    };
    return lines.pop() === "end" && lines.every(isIntact);
  } catch {
    return false;
  }
}

/** @param {string} name @param {string} sha256 @param {string} archive @param {string} folder */
function install(name, sha256, archive, folder) {
  const claim = `${folder}.claim`;
  const left = [claim];
  try {
    fs.mkdirSync(path.dirname(folder), { recursive: true });
    claimOrWait(claim, folder);
    if (isComplete(folder)) return;
    const partial = fs.mkdtempSync(`${folder}.`);
    left.push(partial);
    fs.writeFileSync(`${partial}/probe`, "", { mode: 0o700 });
    if (!canRun(`${partial}/probe`)) throw new Error("its file system cannot run programs (noexec)");
    unpack(archive, sha256, partial);
    if (fs.existsSync(folder) && !isComplete(folder)) fs.renameSync(folder, `${partial}/incomplete`);
    publish(path.join(partial, name), folder);
    const all = fs.readdirSync(path.dirname(folder)).map((one) => path.join(path.dirname(folder), one));
    left.push(...all.filter((one) => one.startsWith(`${folder}.`)));
  } catch (error) {
    if (isComplete(folder)) return; // another process was faster
    throw new Error(`${folder}: ${/** @type {Error} */ (error).message}`);
  } finally {
    for (const one of left) {
      try {
        fs.rmSync(one, { recursive: true, force: true });
      } catch {} // its process is still writing, and removes it itself
    }
  }
}

/** @param {string} claim @param {string} folder */
function claimOrWait(claim, folder) {
  try {
    fs.mkdirSync(claim);
  } catch {
    const claimedMs = () => fs.statSync(claim, { throwIfNoEntry: false })?.mtimeMs ?? 0;
    // Counted instead of timed, because a test may have frozen the clock.
    let leftMs = CLAIM_MS - Math.abs(Date.now() - claimedMs());
    for (; leftMs > 0 && claimedMs() && !isComplete(folder); leftMs -= POLL_MS) pause();
  }
}

function pause() {
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, POLL_MS);
}

/**
 * Renames a directory. Windows refuses that while a virus scanner has one of its files open.
 * @param {string} unpacked @param {string} folder
 */
function publish(unpacked, folder) {
  for (let leftMs = IS_WINDOWS ? SCAN_MS : 0; ; leftMs -= POLL_MS) {
    try {
      return fs.renameSync(unpacked, folder);
    } catch (error) {
      if (leftMs <= 0 || fs.existsSync(folder)) throw error;
    }
    pause();
  }
}

/**
 * Reads only what a release writes, which the checksum vouches for: ustar files and directories.
 * @param {string} archive @param {string} sha256 @param {string} target
 */
function unpack(archive, sha256, target) {
  const packed = fs.readFileSync(archive);
  if (createHash("sha256").update(packed).digest("hex") !== sha256) {
    throw new Error(`${archive} has the wrong checksum; download it again`);
  }
  const tar = zlib.gunzipSync(packed, { chunkSize: 1 << 20 });
  for (let at = 0; tar[at];) {
    /** @param {number} start @param {number} length */
    const text = (start, length) => tar.toString("utf8", at + start, at + start + length).split("\0")[0];
    const file = path.join(target, text(345, 155), text(0, 100));
    const [start, size] = [at + BLOCK_BYTES, parseInt(text(124, 12), 8)];
    if (text(156, 1) === "5") fs.mkdirSync(file);
    else fs.writeFileSync(file, tar.subarray(start, start + size), { mode: parseInt(text(100, 8), 8) });
    at = start + Math.ceil(size / BLOCK_BYTES) * BLOCK_BYTES;
  }
}

module.exports = { cachedProgram };
