/** Sends requests to the chunking workers. Small files have their own worker, so they never wait for a large file. */
import { t } from "../../parts/texts.js";

/** Files below this size in bytes count as small. */
export const SMALL = 1024 * 1024;

/** @typedef {{ids: Uint8Array, ends: number[]}} Chunks */
/** @typedef {(file: File, from: number, most: number) => Promise<Chunks>} Cut */

/** Creates a worker that starts on first use, and restarts if it failed to load. @returns {Cut} */
function worker() {
  /** @type {Map<number, {resolve: (found: Chunks) => void, reject: (error: Error) => void}>} */
  const asked = new Map();
  /** @type {Worker | null} */
  let running = null;
  let last = 0;
  const start = () => {
    const begun = new Worker(new URL("chunks.worker.js", import.meta.url), { type: "module" });
    begun.onmessage = ({ data }) => {
      const waiting = asked.get(data.number);
      asked.delete(data.number);
      if (data.isGone) waiting?.reject(new Error(t`The file cannot be read on this device, or it was modified or removed.`));
      else waiting?.resolve(data);
    };
    begun.onerror = () => {
      running = null;
      for (const { reject } of asked.values()) reject(new Error(t`The connection was lost.`));
      asked.clear();
    };
    return begun;
  };
  return (file, from, most) =>
    new Promise((resolve, reject) => {
      asked.set((last += 1), { resolve, reject });
      (running ??= start()).postMessage({ number: last, file, start: from, most });
    });
}

const [small, large] = [worker(), worker()];

/** Returns the chunks from an offset, up to a byte limit but at least one. @type {Cut} */
export const chunksOf = (file, from, most) => (file.size < SMALL ? small : large)(file, from, most);
