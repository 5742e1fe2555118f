/**
 * Uploads files: asks the node which chunks are missing, sends them, and commits the files in one step. Chunks sent
 * before a connection failure or page close are not sent again. In a browser, chunking and hashing are much slower than
 * sending. For a large file, only the first chunk of each segment is therefore hashed. If the node lacks that chunk, it
 * receives the raw segment and chunks it itself.
 */
import { Refusal, call, send } from "../../parts/api.js";
import { t } from "../../parts/texts.js";
import { SMALL, chunksOf } from "./cutter.js";

/**
 * @typedef {{file: File, path: string, base: string | null, hash?: string}} Planned `base` and `hash`: ETag and content of
 *   what it replaces
 * @typedef {{file: File, start: number, end: number, id: Uint8Array}} Chunk
 * @typedef {object} How
 * @property {AbortSignal} signal
 * @property {(bytes: number) => void} sent more bytes that the node has by now; negative where it lost some
 * @property {<T>(work: (signal: AbortSignal) => Promise<T>) => Promise<T>} insist does it again after a broken connection
 */

/** The target size of a request, in bytes. */
const LOAD = 4 * 1024 * 1024;
/** Bytes of a large file per request. The size grows to `MOST` while requests take under `QUICK` milliseconds. */
const [STRETCH, MOST, QUICK] = [2 * LOAD, 8 * LOAD, 2000];
const ID = 32;
const [HEADER, CHUNK, END] = [1, 3, 5];
const EMPTY = 0x80;

/** @param {Planned[]} files @param {string[]} folders @param {How} how */
export async function deliver(files, folders, how) {
  /** @type {Chunk[]} */
  let load = [];
  let under = Promise.resolve();
  // The next load is chunked while the previous one is being sent.
  const hand = async () => {
    await under;
    const chunks = load;
    load = [];
    under = how.insist((signal) => bring(chunks, how, signal));
    under.catch(() => {});
  };
  /** @type {Record<string, unknown>[]} */
  const made = [];
  for (const { file, path, base } of files) {
    /** @type {BlobPart[]} */
    const ids = [];
    for (let start = 0, most = STRETCH; start < file.size;) {
      how.signal.throwIfAborted();
      const begun = performance.now();
      const isLong = file.size - start >= SMALL;
      const taken = isLong && (await how.insist((signal) => bringNew(file, start, most, how, signal)));
      most = taken && performance.now() - begun < QUICK ? Math.min(2 * most, MOST) : STRETCH;
      if (taken) {
        ids.push(Uint8Array.from(taken.chunks.join("").match(/../g) ?? [], (digits) => parseInt(digits, 16)));
        start += taken.size;
        continue;
      }
      const found = await chunksOf(file, start, STRETCH);
      ids.push(/** @type {BlobPart} */ (found.ids));
      for (const [at, end] of found.ends.entries()) {
        load.push({ file, start, end, id: found.ids.subarray(at * ID, (at + 1) * ID) });
        start = end;
      }
      if (load.reduce((size, chunk) => size + chunk.end - chunk.start, 0) >= LOAD) await hand();
    }
    made.push({
      path,
      chunk_ids: await base64(new Blob(ids)),
      size: file.size,
      mtime_ns: file.lastModified * 1e6,
      base: base ?? "",
    });
  }
  await hand();
  await under;
  const key = crypto.getRandomValues(new BigUint64Array(2)).join("-");
  const body = { files: made, folders: folders.map((path) => ({ path })) };
  return how.insist((signal) => commit(body, key, signal));
}

/**
 * @param {unknown} body @param {string} key by which the node knows it again @param {AbortSignal} signal
 * @returns {Promise<{files: {path: string, version: string, conflict: boolean}[]}>}
 */
const commit = (body, key, signal) =>
  call("POST", "/blobs/commit", { json: body, signal, fields: { "Idempotency-Key": key } });

/**
 * Sends a segment for the node to chunk, unless the node already has its first chunk.
 *
 * @param {File} file @param {number} start @param {number} most @param {How} how @param {AbortSignal} signal
 * @returns {Promise<{chunks: string[], size: number} | null>}
 */
async function bringNew(file, start, most, how, signal) {
  const { ids } = await chunksOf(file, start, 0);
  if (!(await lacks([ids.subarray(0, ID)], signal)).size) return null;
  const body = file.slice(start, start + most);
  const url = `/blobs/stretches?last=${start + most >= file.size}`;
  const taken = await post(url, body, body.size, how.sent, signal);
  // Bytes after the last complete chunk are resent with the next segment.
  how.sent(taken.size - body.size);
  return taken;
}

/** Returns the chunks that the node is missing. @param {Uint8Array[]} ids @param {AbortSignal} signal */
async function lacks(ids, signal) {
  const fields = { "Content-Type": "application/vnd.aeorsync.ids" };
  const answer = await send("POST", "/blobs/check", { body: new Blob(/** @type {BlobPart[]} */ (ids)), fields, signal });
  return new Set(names(new Uint8Array(await answer.arrayBuffer())));
}

/** @param {Chunk[]} chunks @param {How} how @param {AbortSignal} signal */
async function bring(chunks, how, signal) {
  if (!chunks.length) return;
  const lacking = await lacks(chunks.map(({ id }) => id), signal);
  const wanted = chunks.filter(({ id }) => lacking.delete(names(id)[0]));
  const total = chunks.reduce((size, { start, end }) => size + end - start, 0);
  const toSend = wanted.reduce((size, { start, end }) => size + end - start, 0);
  how.sent(total - toSend);
  if (!toSend) return;
  try {
    await post("/blobs/chunks", frames(wanted), toSend, how.sent, signal);
  } catch (error) {
    how.sent(toSend - total);
    // Browsers report a modified file like a connection failure. Reading the file tells them apart.
    if (!signal.aborted) for (const file of new Set(wanted.map(({ file }) => file))) await chunksOf(file, 0, 0);
    throw error;
  }
}

/** @param {Uint8Array} ids */
function names(ids) {
  const found = [];
  for (let at = 0; at < ids.length; at += ID) found.push(String.fromCharCode(...ids.subarray(at, at + ID)));
  return found;
}

/** Frames chunks in the node's wire format. The bytes stay on disk until the browser sends them. @param {Chunk[]} chunks */
function frames(chunks) {
  const head = (/** @type {number} */ kind, /** @type {number} */ length, /** @type {number} */ spare = 0) => {
    const bytes = new DataView(new ArrayBuffer(5 + spare));
    bytes.setUint8(0, kind);
    bytes.setUint32(1, length);
    return bytes;
  };
  const empty = (/** @type {number} */ kind) => {
    const bytes = head(kind, 1, 1);
    bytes.setUint8(5, EMPTY);
    return bytes;
  };
  const parts = chunks.flatMap(({ file, start, end, id }) => {
    const plain = new DataView(new ArrayBuffer(5));
    plain.setUint32(1, end - start);
    return [head(CHUNK, ID + 5 + end - start), /** @type {BlobPart} */ (id), plain, file.slice(start, end)];
  });
  return new Blob([empty(HEADER), ...parts, empty(END)], { type: "application/vnd.aeorsync.frames" });
}

/**
 * Sends chunks with progress reporting, which `fetch` does not support.
 *
 * @param {string} url @param {Blob} body @param {number} size of the chunks alone
 * @param {(bytes: number) => void} sent @param {AbortSignal} signal
 * @returns {Promise<any>} the answer
 */
function post(url, body, size, sent, signal) {
  return new Promise((resolve, reject) => {
    const request = new XMLHttpRequest();
    let done = 0;
    const reach = (/** @type {number} */ part) => {
      sent(Math.round(part * size) - done);
      done = Math.round(part * size);
    };
    const fail = (/** @type {unknown} */ error) => {
      reach(0);
      reject(error);
    };
    request.open("POST", url);
    request.setRequestHeader("X-AeorSync-Coming", String(size));
    request.upload.onprogress = ({ loaded }) => reach(loaded / body.size);
    request.onabort = () => fail(signal.reason);
    request.onerror = () => fail(new Refusal(0, "UNREACHABLE", t`The connection was lost.`));
    request.onload = () => {
      const told = request.getResponseHeader("Content-Type")?.includes("json") ? JSON.parse(request.responseText) : {};
      if (request.status === 200) return (reach(1), resolve(told));
      fail(new Refusal(request.status, told.code ?? "", told.error ?? t`The node responded with status ${request.status}.`));
    };
    signal.throwIfAborted();
    signal.addEventListener("abort", () => request.abort(), { once: true });
    request.send(body);
  });
}

/** @param {Blob} bytes @returns {Promise<string>} */
function base64(bytes) {
  return new Promise((resolve) => {
    const reader = new FileReader();
    reader.onload = () => resolve(String(reader.result).split(",")[1] ?? "");
    reader.readAsDataURL(bytes);
  });
}
