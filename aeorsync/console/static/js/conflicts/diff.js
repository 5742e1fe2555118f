/** Finds a common subsequence of two lists, such as lines of two texts or words of two lines. */

/** @typedef {[number, number]} IndexPair the indexes of the same item in both lists */

const MAX_EDIT_DISTANCE = 1000;

/**
 * Anchors on items that are unique in both lists, then uses the shortest edit script between anchors.
 *
 * @param {string[]} a @param {string[]} b
 * @returns {IndexPair[]}
 */
export function commonSubsequence(a, b) {
  let start = 0;
  while (start < a.length && start < b.length && a[start] === b[start]) start += 1;
  let end = 0;
  while (end < Math.min(a.length, b.length) - start && a[a.length - 1 - end] === b[b.length - 1 - end]) end += 1;
  const [innerA, innerB] = [a.slice(start, a.length - end), b.slice(start, b.length - end)];
  return [
    ...Array.from({ length: start }, (_, at) => /** @type {IndexPair} */ ([at, at])),
    ...matchBetweenAnchors(innerA, innerB).map(([x, y]) => /** @type {IndexPair} */ ([x + start, y + start])),
    ...Array.from({ length: end }, (_, at) => /** @type {IndexPair} */ ([a.length - end + at, b.length - end + at])),
  ];
}

/** @param {string[]} a @param {string[]} b @returns {IndexPair[]} */
function matchBetweenAnchors(a, b) {
  if (!a.length || !b.length) return [];
  const anchors = findUniqueAnchors(a, b);
  if (!anchors.length) return myersDiff(a, b);
  /** @type {IndexPair[]} */
  const found = [];
  let [fromA, fromB] = [0, 0];
  for (const [toA, toB] of [...anchors, /** @type {IndexPair} */ ([a.length, b.length])]) {
    const between = commonSubsequence(a.slice(fromA, toA), b.slice(fromB, toB));
    for (const [x, y] of between) found.push([x + fromA, y + fromB]);
    if (toA < a.length) found.push([toA, toB]);
    [fromA, fromB] = [toA + 1, toB + 1];
  }
  return found;
}

/**
 * Finds items that occur exactly once in each list and in the same order.
 *
 * @param {string[]} a @param {string[]} b @returns {IndexPair[]}
 */
function findUniqueAnchors(a, b) {
  const inB = indexUniqueItems(b);
  const pairs = [...indexUniqueItems(a)].flatMap(([item, x]) => {
    const y = inB.get(item);
    return x < 0 || y === undefined || y < 0 ? [] : [{ x, y, before: /** @type {any} */ (null) }];
  });
  /** @type {typeof pairs} the last pair of the longest increasing subsequence of each length */
  const rows = [];
  for (const pair of pairs) {
    let [low, high] = [0, rows.length];
    while (low < high) {
      const middle = (low + high) >> 1;
      if (rows[middle].y < pair.y) low = middle + 1;
      else high = middle;
    }
    pair.before = rows[low - 1] ?? null;
    rows[low] = pair;
  }
  /** @type {IndexPair[]} */
  const found = [];
  for (let pair = rows.at(-1) ?? null; pair; pair = pair.before) found.push([pair.x, pair.y]);
  return found.reverse();
}

/** Maps each item to its index, or to -1 if it occurs more than once. @param {string[]} items */
function indexUniqueItems(items) {
  /** @type {Map<string, number>} */
  const indexes = new Map();
  for (const [at, item] of items.entries()) indexes.set(item, indexes.has(item) ? -1 : at);
  return indexes;
}

/**
 * Runs Myers' greedy diff algorithm. Finds no matches if the lists differ too much.
 *
 * @param {string[]} a @param {string[]} b @returns {IndexPair[]}
 */
function myersDiff(a, b) {
  const maxSteps = Math.min(a.length + b.length, MAX_EDIT_DISTANCE);
  const reach = new Int32Array(2 * maxSteps + 3);
  const middle = maxSteps + 1;
  const trail = [];
  for (let steps = 0; steps <= maxSteps; steps += 1) {
    trail.push(reach.slice(middle - steps - 1, middle + steps + 2));
    for (let k = -steps; k <= steps; k += 2) {
      const isDown = k === -steps || (k !== steps && reach[middle + k - 1] < reach[middle + k + 1]);
      let x = isDown ? reach[middle + k + 1] : reach[middle + k - 1] + 1;
      while (x < a.length && x - k < b.length && a[x] === b[x - k]) x += 1;
      reach[middle + k] = x;
      if (x >= a.length && x - k >= b.length) return backtrackMatches(trail, a.length, b.length);
    }
  }
  return [];
}

/** @param {Int32Array[]} trail the furthest position on each diagonal, for each edit distance @param {number} x @param {number} y @returns {IndexPair[]} */
function backtrackMatches(trail, x, y) {
  /** @type {IndexPair[]} */
  const found = [];
  for (let steps = trail.length - 1; steps >= 0; steps -= 1) {
    const reach = (/** @type {number} */ k) => trail[steps][k + steps + 1];
    const k = x - y;
    const isDown = k === -steps || (k !== steps && reach(k - 1) < reach(k + 1));
    const from = isDown ? k + 1 : k - 1;
    const [fromX, fromY] = steps ? [reach(from), reach(from) - from] : [0, 0];
    while (x > fromX && y > fromY) found.push([(x -= 1), (y -= 1)]);
    [x, y] = [fromX, fromY];
  }
  return found.reverse();
}
