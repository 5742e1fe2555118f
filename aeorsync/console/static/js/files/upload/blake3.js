/** BLAKE3, implemented from its paper. Chunks are identified by this hash, which browsers do not provide. */

const IV = Int32Array.of(
  0x6a09e667,
  0xbb67ae85,
  0x3c6ef372,
  0xa54ff53a,
  0x510e527f,
  0x9b05688c,
  0x1f83d9ab,
  0x5be0cd19,
);
const [START, END, PARENT, ROOT] = [1, 2, 4, 8];
const [BLOCK_BYTES, LEAF_BYTES] = [64, 1024];
const ROUNDS = 7;

/** The message word permutation applied between rounds. */
const MESSAGE_PERMUTATION = [2, 6, 3, 10, 7, 0, 4, 13, 1, 11, 12, 5, 9, 14, 15, 8];
const MESSAGE_SCHEDULE = new Uint8Array(ROUNDS * 16);
for (let at = 0; at < MESSAGE_SCHEDULE.length; at += 1) MESSAGE_SCHEDULE[at] = at < 16 ? at : MESSAGE_SCHEDULE[at - 16 - (at % 16) + MESSAGE_PERMUTATION[at % 16]];

/** Allocates a zero-padded buffer of whole blocks. @param {number} size */
export const allocateBlocks = (size) => new Uint8Array(Math.ceil((size || 1) / BLOCK_BYTES) * BLOCK_BYTES);

/** @param {Uint8Array} bytes a buffer from `allocateBlocks` @param {number} size @returns {Uint8Array} 32 bytes */
export function blake3(bytes, size) {
  const words = new Int32Array(bytes.buffer, bytes.byteOffset, bytes.byteLength / 4);
  const pieces = Math.ceil(size / LEAF_BYTES) || 1;
  /** @type {Int32Array[]} the hashes of whole subtrees, from the largest to the smallest */
  const trees = [];
  for (let n = 0; n < pieces; n += 1) {
    let hash = hashLeaf(words, n, Math.min(LEAF_BYTES, size - n * LEAF_BYTES), pieces === 1 ? ROOT : 0);
    const isLast = n + 1 === pieces;
    for (let done = n + 1; isLast ? trees.length : done % 2 === 0; done /= 2)
      hash = hashParent(/** @type {Int32Array} */ (trees.pop()), hash, isLast && !trees.length ? ROOT : 0);
    trees.push(hash);
  }
  return new Uint8Array(trees[0].buffer);
}

/** @param {Int32Array} words @param {number} n @param {number} size @param {number} root */
function hashLeaf(words, n, size, root) {
  const hash = IV.slice();
  for (let at = 0; at === 0 || at < size; at += BLOCK_BYTES) {
    const isLast = at + BLOCK_BYTES >= size;
    const flags = (at ? 0 : START) | (isLast ? END | root : 0);
    compress(hash, words, (n * LEAF_BYTES + at) / 4, n, Math.min(BLOCK_BYTES, size - at), flags);
  }
  return hash;
}

const parentBlock = new Int32Array(16);

/** @param {Int32Array} left @param {Int32Array} right @param {number} root */
function hashParent(left, right, root) {
  const hash = IV.slice();
  parentBlock.set(left);
  parentBlock.set(right, 8);
  compress(hash, parentBlock, 0, 0, BLOCK_BYTES, PARENT | root);
  return hash;
}

/** @param {number} label @param {number} by */
const rotateRight = (label, by) => (label >>> by) | (label << (32 - by));

/**
 * Compresses one block. This is the hot path, so it is unrolled and uses variables instead of an array.
 *
 * @param {Int32Array} hash @param {Int32Array} words @param {number} at
 * @param {number} counter @param {number} size @param {number} flags
 */
function compress(hash, words, at, counter, size, flags) {
  // Array destructuring would cost more than the rest of the function.
  let a0 = hash[0], a1 = hash[1], a2 = hash[2], a3 = hash[3];
  let b0 = hash[4], b1 = hash[5], b2 = hash[6], b3 = hash[7];
  let c0 = IV[0], c1 = IV[1], c2 = IV[2], c3 = IV[3];
  let d0 = counter, d1 = 0, d2 = size, d3 = flags;
  for (let next = 0; next < MESSAGE_SCHEDULE.length; next += 8) {
    a0 = (a0 + b0 + words[at + MESSAGE_SCHEDULE[next + 0]]) | 0;
    d0 = rotateRight(d0 ^ a0, 16);
    c0 = (c0 + d0) | 0;
    b0 = rotateRight(b0 ^ c0, 12);
    a0 = (a0 + b0 + words[at + MESSAGE_SCHEDULE[next + 1]]) | 0;
    d0 = rotateRight(d0 ^ a0, 8);
    c0 = (c0 + d0) | 0;
    b0 = rotateRight(b0 ^ c0, 7);
    a1 = (a1 + b1 + words[at + MESSAGE_SCHEDULE[next + 2]]) | 0;
    d1 = rotateRight(d1 ^ a1, 16);
    c1 = (c1 + d1) | 0;
    b1 = rotateRight(b1 ^ c1, 12);
    a1 = (a1 + b1 + words[at + MESSAGE_SCHEDULE[next + 3]]) | 0;
    d1 = rotateRight(d1 ^ a1, 8);
    c1 = (c1 + d1) | 0;
    b1 = rotateRight(b1 ^ c1, 7);
    a2 = (a2 + b2 + words[at + MESSAGE_SCHEDULE[next + 4]]) | 0;
    d2 = rotateRight(d2 ^ a2, 16);
    c2 = (c2 + d2) | 0;
    b2 = rotateRight(b2 ^ c2, 12);
    a2 = (a2 + b2 + words[at + MESSAGE_SCHEDULE[next + 5]]) | 0;
    d2 = rotateRight(d2 ^ a2, 8);
    c2 = (c2 + d2) | 0;
    b2 = rotateRight(b2 ^ c2, 7);
    a3 = (a3 + b3 + words[at + MESSAGE_SCHEDULE[next + 6]]) | 0;
    d3 = rotateRight(d3 ^ a3, 16);
    c3 = (c3 + d3) | 0;
    b3 = rotateRight(b3 ^ c3, 12);
    a3 = (a3 + b3 + words[at + MESSAGE_SCHEDULE[next + 7]]) | 0;
    d3 = rotateRight(d3 ^ a3, 8);
    c3 = (c3 + d3) | 0;
    b3 = rotateRight(b3 ^ c3, 7);
    // A round mixes columns, then diagonals. Rotating the rows by one, two and three turns diagonals into columns.
    const b = b0, c = c0, d = d0, cc = c1;
    if (next % 16) (b0 = b3), (b3 = b2), (b2 = b1), (b1 = b), (d0 = d1), (d1 = d2), (d2 = d3), (d3 = d);
    else (b0 = b1), (b1 = b2), (b2 = b3), (b3 = b), (d0 = d3), (d3 = d2), (d2 = d1), (d1 = d);
    (c0 = c2), (c1 = c3), (c2 = c), (c3 = cc);
  }
  (hash[0] = a0 ^ c0), (hash[1] = a1 ^ c1), (hash[2] = a2 ^ c2), (hash[3] = a3 ^ c3);
  (hash[4] = b0 ^ d0), (hash[5] = b1 ^ d1), (hash[6] = b2 ^ d2), (hash[7] = b3 ^ d3);
}
