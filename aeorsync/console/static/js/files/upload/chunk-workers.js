/** Sends requests to the chunking workers. Small files have their own worker, so they never wait for a large file. */
import { t } from "../../parts/translation.js";

/** Files below this size in bytes count as small. */
export const SMALL_FILE_BYTES = 1024 * 1024;

/** @typedef {{ids: Uint8Array, ends: number[]}} Chunks */
/** @typedef {(file: File, from: number, maxBytes: number) => Promise<Chunks>} Chunker */

/** Creates a worker that starts on first use, and restarts if it failed to load. @returns {Chunker} */
function createChunker() {
  /** @type {Map<number, {resolve: (found: Chunks) => void, reject: (error: Error) => void}>} */
  const pendingRequests = new Map();
  /** @type {Worker | null} */
  let running = null;
  let lastRequestId = 0;
  const start = () => {
    const worker = new Worker(new URL("chunks.worker.js", import.meta.url), { type: "module" });
    worker.onmessage = ({ data }) => {
      const request = pendingRequests.get(data.number);
      pendingRequests.delete(data.number);
      if (data.isGone) request?.reject(new Error(t`The file cannot be read on this device, or it was modified or removed.`));
      else request?.resolve(data);
    };
    worker.onerror = () => {
      running = null;
      for (const { reject } of pendingRequests.values()) reject(new Error(t`The connection was lost.`));
      pendingRequests.clear();
    };
    return worker;
  };
  return (file, from, maxBytes) =>
    new Promise((resolve, reject) => {
      pendingRequests.set((lastRequestId += 1), { resolve, reject });
      (running ??= start()).postMessage({ number: lastRequestId, file, start: from, most: maxBytes });
    });
}

const [smallFileChunker, largeFileChunker] = [createChunker(), createChunker()];

/** Returns the chunks from an offset, up to a byte limit but at least one. @type {Chunker} */
export const chunkFile = (file, from, maxBytes) => (file.size < SMALL_FILE_BYTES ? smallFileChunker : largeFileChunker)(file, from, maxBytes);
