/** Asks the workers that cut and name chunks. Small files have one of their own, so they wait for no large one. */
import { t } from "../../parts/texts.js";

/** Below this many bytes a file is small. */
export const SMALL = 1024 * 1024;

/** @typedef {{ids: Uint8Array, ends: number[]}} Chunks */
/** @typedef {(file: File, from: number, most: number) => Promise<Chunks>} Cut */

/** A worker that starts with its first file, and again if it could not be loaded. @returns {Cut} */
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

/** The chunks from where one begins, in at most so many bytes, but one at least. @type {Cut} */
export const chunksOf = (file, from, most) => (file.size < SMALL ? small : large)(file, from, most);
