/** Chunks and hashes files in a worker, which keeps the page responsive. */
import { allocateBlocks, blake3 } from "./blake3.js";
import { MAX_CHUNK_BYTES, findChunkEnd } from "./fastcdc.js";

const CHUNK_ID_PREFIX = new TextEncoder().encode("chunk:");
const buffer = allocateBlocks(CHUNK_ID_PREFIX.length + MAX_CHUNK_BYTES);
buffer.set(CHUNK_ID_PREFIX);

/** @param {Uint8Array} bytes */
function computeChunkId(bytes) {
  buffer.set(bytes, CHUNK_ID_PREFIX.length);
  const size = CHUNK_ID_PREFIX.length + bytes.length;
  const end = Math.ceil(size / 64) * 64;
  buffer.fill(0, size, end);
  return blake3(buffer.subarray(0, end), size);
}

/**
 * Returns the next chunks of a file: their concatenated ids and end offsets.
 *
 * @param {Blob} file @param {number} start the offset of a chunk boundary @param {number} maxBytes the number of bytes to read
 */
async function readChunks(file, start, maxBytes) {
  const bytes = new Uint8Array(await file.slice(start, start + Math.max(maxBytes, MAX_CHUNK_BYTES)).arrayBuffer());
  if (!bytes.length) throw new Error("the file became shorter");
  const isEnd = start + bytes.length >= file.size;
  const ids = [];
  const ends = [];
  for (let at = 0; at < bytes.length && (isEnd || bytes.length - at >= MAX_CHUNK_BYTES);) {
    const end = findChunkEnd(bytes, at, bytes.length);
    ids.push(...computeChunkId(bytes.subarray(at, end)));
    ends.push(start + end);
    at = end;
  }
  return { ids: Uint8Array.from(ids), ends };
}

addEventListener("message", async ({ data: { number, file, start, most: maxBytes } }) => {
  try {
    postMessage({ number, ...(await readChunks(file, start, maxBytes)) });
  } catch {
    postMessage({ number, isGone: true });
  }
});
