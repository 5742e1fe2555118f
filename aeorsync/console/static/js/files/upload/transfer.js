/**
 * Uploads files: asks the node which chunks are missing, sends them, and commits the files in one step. Chunks sent
 * before a connection failure or page close are not sent again. In a browser, chunking and hashing are much slower than
 * sending. For a large file, only the first chunk of each segment is therefore hashed. If the node lacks that chunk, it
 * receives the raw segment and chunks it itself.
 */
import { ApiError, requestJson, sendRequest } from "../../parts/api.js";
import { t } from "../../parts/translation.js";
import { SMALL_FILE_BYTES, chunkFile } from "./chunk-workers.js";

/**
 * @typedef {{file: File, path: string, base: string | null, hash?: string}} PlannedFile `base` and `hash` are the ETag and
 *   content hash of the file that it replaces
 * @typedef {{file: File, start: number, end: number, id: Uint8Array}} Chunk
 * @typedef {object} TransferOptions
 * @property {AbortSignal} signal
 * @property {(bytes: number) => void} onProgress reports additional bytes that the node has, or a negative number if bytes must be resent
 * @property {<T>(work: (signal: AbortSignal) => Promise<T>) => Promise<T>} retry repeats the work after a connection failure
 */

/** The target size of a request, in bytes. */
const TARGET_REQUEST_BYTES = 4 * 1024 * 1024;
/** Bytes of a large file per request. The size grows to `MAX_SEGMENT_BYTES` while requests take under `FAST_REQUEST_MS` milliseconds. */
const [INITIAL_SEGMENT_BYTES, MAX_SEGMENT_BYTES, FAST_REQUEST_MS] = [2 * TARGET_REQUEST_BYTES, 8 * TARGET_REQUEST_BYTES, 2000];
const CHUNK_ID_BYTES = 32;
/** Bytes of ids that are encoded at a time. It is a multiple of 3, so only the last piece of base64 has padding. */
const ID_BYTES_PER_PIECE = 3 * 65536;
const MAX_FILE_GIB = 100;
const [HEADER_FRAME, CHUNK_FRAME, END_FRAME] = [1, 3, 5];
const EMPTY_FRAME_BODY = 0x80;

/** @param {PlannedFile[]} files @param {string[]} folders @param {TransferOptions} options */
export async function uploadFiles(files, folders, options) {
  requireWithinLimit(files);
  /** @type {Chunk[]} */
  let pendingChunks = [];
  let inFlight = Promise.resolve();
  // The next request is chunked while the previous one is being sent.
  const flush = async () => {
    await inFlight;
    const chunks = pendingChunks;
    pendingChunks = [];
    inFlight = options.retry((signal) => uploadMissingChunks(chunks, options, signal));
    inFlight.catch(() => {});
  };
  /** @type {BlobPart[]} */
  const fileRecords = [];
  for (const { file, path, base } of files) {
    /** @type {BlobPart[]} */
    const ids = [];
    for (let start = 0, maxBytes = INITIAL_SEGMENT_BYTES; start < file.size;) {
      options.signal.throwIfAborted();
      const startedAt = performance.now();
      const isLong = file.size - start >= SMALL_FILE_BYTES;
      const accepted = isLong && (await options.retry((signal) => uploadSegmentIfNew(file, start, maxBytes, options, signal)));
      maxBytes = accepted && performance.now() - startedAt < FAST_REQUEST_MS ? Math.min(2 * maxBytes, MAX_SEGMENT_BYTES) : INITIAL_SEGMENT_BYTES;
      if (accepted) {
        ids.push(Uint8Array.from(accepted.chunks.join("").match(/../g) ?? [], (digits) => parseInt(digits, 16)));
        start += accepted.size;
        continue;
      }
      const found = await chunkFile(file, start, INITIAL_SEGMENT_BYTES);
      ids.push(/** @type {BlobPart} */ (found.ids));
      for (const [at, end] of found.ends.entries()) {
        pendingChunks.push({ file, start, end, id: found.ids.subarray(at * CHUNK_ID_BYTES, (at + 1) * CHUNK_ID_BYTES) });
        start = end;
      }
      if (totalBytes(pendingChunks) >= TARGET_REQUEST_BYTES) await flush();
    }
    const fields = { path, size: file.size, mtime_ns: file.lastModified * 1e6, base: base ?? "" };
    fileRecords.push(fileRecords.length ? "," : "", ...(await encodeFileRecord(fields, new Blob(ids))));
  }
  await flush();
  await inFlight;
  const key = crypto.getRandomValues(new BigUint64Array(2)).join("-");
  const folderRecords = JSON.stringify(folders.map((path) => ({ path })));
  const body = new Blob(['{"files":[', ...fileRecords, `],"folders":${folderRecords}}`], { type: "application/json" });
  return options.retry((signal) => commitFiles(body, key, signal));
}

/**
 * Returns the JSON of one file of a commit, in pieces. The ids of a file of 100 GiB take 21 MB, and a single string of
 * them would be copied several times on its way into a request.
 *
 * @param {Record<string, unknown>} fields @param {Blob} ids
 * @returns {Promise<BlobPart[]>}
 */
async function encodeFileRecord(fields, ids) {
  const pieces = [];
  for (let at = 0; at < ids.size; at += ID_BYTES_PER_PIECE) pieces.push(new Blob([await blobToBase64(ids.slice(at, at + ID_BYTES_PER_PIECE))]));
  return ['{"chunk_ids":"', ...pieces, `",${JSON.stringify(fields).slice(1)}`];
}

/** Refuses files that exceed the size limit before they are read. @param {PlannedFile[]} files */
function requireWithinLimit(files) {
  if (files.every(({ file }) => file.size <= MAX_FILE_GIB * 1024 ** 3)) return;
  const limit = `${MAX_FILE_GIB} GiB`;
  throw new ApiError(413, "PAYLOAD_TOO_LARGE", t`The file is larger than the limit of ${limit}.`);
}

/**
 * @param {Blob} body @param {string} key the idempotency key @param {AbortSignal} signal
 * @returns {Promise<{files: {path: string, version: string, conflict: boolean}[]}>}
 */
const commitFiles = (body, key, signal) =>
  requestJson("POST", "/blobs/commit", { body, signal, headers: { "Idempotency-Key": key } });

/**
 * Sends a segment for the node to chunk, unless the node already has its first chunk.
 *
 * @param {File} file @param {number} start @param {number} maxBytes @param {TransferOptions} options @param {AbortSignal} signal
 * @returns {Promise<{chunks: string[], size: number} | null>}
 */
async function uploadSegmentIfNew(file, start, maxBytes, options, signal) {
  const { ids } = await chunkFile(file, start, 0);
  if (!(await findMissingChunks([ids.subarray(0, CHUNK_ID_BYTES)], signal)).size) return null;
  const body = file.slice(start, start + maxBytes);
  const url = `/blobs/stretches?last=${start + maxBytes >= file.size}`;
  const accepted = await postWithProgress(url, body, body.size, options.onProgress, signal);
  // Bytes after the last complete chunk are resent with the next segment.
  options.onProgress(accepted.size - body.size);
  return accepted;
}

/** Returns the chunks that the node is missing. @param {Uint8Array[]} ids @param {AbortSignal} signal */
async function findMissingChunks(ids, signal) {
  const headers = { "Content-Type": "application/vnd.aeorsync.ids" };
  const response = await sendRequest("POST", "/blobs/check", { body: new Blob(/** @type {BlobPart[]} */ (ids)), headers, signal });
  return new Set(splitChunkIds(new Uint8Array(await response.arrayBuffer())));
}

/** @param {Chunk[]} chunks @param {TransferOptions} options @param {AbortSignal} signal */
async function uploadMissingChunks(chunks, options, signal) {
  if (!chunks.length) return;
  const missing = await findMissingChunks(chunks.map(({ id }) => id), signal);
  const wanted = chunks.filter(({ id }) => missing.delete(splitChunkIds(id)[0]));
  const total = totalBytes(chunks);
  const toSend = totalBytes(wanted);
  options.onProgress(total - toSend);
  if (!toSend) return;
  try {
    await postWithProgress("/blobs/chunks", encodeFrames(wanted), toSend, options.onProgress, signal);
  } catch (error) {
    options.onProgress(toSend - total);
    // Browsers report a modified file like a connection failure. Reading the file tells them apart.
    if (!signal.aborted) for (const file of new Set(wanted.map(({ file }) => file))) await chunkFile(file, 0, 0);
    throw error;
  }
}

/** @param {Uint8Array} ids */
function splitChunkIds(ids) {
  const found = [];
  for (let at = 0; at < ids.length; at += CHUNK_ID_BYTES) found.push(String.fromCharCode(...ids.subarray(at, at + CHUNK_ID_BYTES)));
  return found;
}

/** Frames chunks in the node's wire format. The bytes stay on disk until the browser sends them. @param {Chunk[]} chunks */
function encodeFrames(chunks) {
  const head = (/** @type {number} */ kind, /** @type {number} */ length, /** @type {number} */ spare = 0) => {
    const bytes = new DataView(new ArrayBuffer(5 + spare));
    bytes.setUint8(0, kind);
    bytes.setUint32(1, length);
    return bytes;
  };
  const empty = (/** @type {number} */ kind) => {
    const bytes = head(kind, 1, 1);
    bytes.setUint8(5, EMPTY_FRAME_BODY);
    return bytes;
  };
  const parts = chunks.flatMap(({ file, start, end, id }) => {
    const plain = new DataView(new ArrayBuffer(5));
    plain.setUint32(1, end - start);
    return [head(CHUNK_FRAME, CHUNK_ID_BYTES + 5 + end - start), /** @type {BlobPart} */ (id), plain, file.slice(start, end)];
  });
  return new Blob([empty(HEADER_FRAME), ...parts, empty(END_FRAME)], { type: "application/vnd.aeorsync.frames" });
}

/**
 * Sends chunks with progress reporting, which `fetch` does not support.
 *
 * @param {string} url @param {Blob} body @param {number} size the total size of the chunks, without framing
 * @param {(bytes: number) => void} onProgress @param {AbortSignal} signal
 * @returns {Promise<any>} the parsed response body
 */
function postWithProgress(url, body, size, onProgress, signal) {
  return new Promise((resolve, reject) => {
    const request = new XMLHttpRequest();
    let done = 0;
    const reportFraction = (/** @type {number} */ part) => {
      onProgress(Math.round(part * size) - done);
      done = Math.round(part * size);
    };
    const fail = (/** @type {unknown} */ error) => {
      reportFraction(0);
      reject(error);
    };
    request.open("POST", url);
    request.setRequestHeader("X-AeorSync-Coming", String(size));
    request.upload.onprogress = ({ loaded }) => reportFraction(loaded / body.size);
    request.onabort = () => fail(signal.reason);
    request.onerror = () => fail(new ApiError(0, "UNREACHABLE", t`The connection was lost.`));
    request.onload = () => {
      const responseBody = request.getResponseHeader("Content-Type")?.includes("json") ? JSON.parse(request.responseText) : {};
      if (request.status === 200) return (reportFraction(1), resolve(responseBody));
      fail(new ApiError(request.status, responseBody.code ?? "", responseBody.error ?? t`The server responded with status ${request.status}.`));
    };
    signal.throwIfAborted();
    signal.addEventListener("abort", () => request.abort(), { once: true });
    request.send(body);
  });
}

/** @param {Blob} bytes @returns {Promise<string>} */
function blobToBase64(bytes) {
  return new Promise((resolve) => {
    const reader = new FileReader();
    reader.onload = () => resolve(String(reader.result).split(",")[1] ?? "");
    reader.readAsDataURL(bytes);
  });
}

/** @param {{start: number, end: number}[]} chunks */
const totalBytes = (chunks) => chunks.reduce((size, { start, end }) => size + end - start, 0);
