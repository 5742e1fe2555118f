/** Finds a common subsequence of two lists, such as lines of two texts or words of two lines. */

/** @typedef {[number, number]} Pair places of the same thing in both lists */

const MOST_STEPS = 1000;

/**
 * Anchors on items that are unique in both lists, then uses the shortest edit script between anchors.
 *
 * @param {string[]} a @param {string[]} b
 * @returns {Pair[]}
 */
export function matches(a, b) {
  let start = 0;
  while (start < a.length && start < b.length && a[start] === b[start]) start += 1;
  let end = 0;
  while (end < Math.min(a.length, b.length) - start && a[a.length - 1 - end] === b[b.length - 1 - end]) end += 1;
  const [innerA, innerB] = [a.slice(start, a.length - end), b.slice(start, b.length - end)];
  return [
    ...Array.from({ length: start }, (_, at) => /** @type {Pair} */ ([at, at])),
    ...inner(innerA, innerB).map(([x, y]) => /** @type {Pair} */ ([x + start, y + start])),
    ...Array.from({ length: end }, (_, at) => /** @type {Pair} */ ([a.length - end + at, b.length - end + at])),
  ];
}

/** @param {string[]} a @param {string[]} b @returns {Pair[]} */
function inner(a, b) {
  if (!a.length || !b.length) return [];
  const anchors = unique(a, b);
  if (!anchors.length) return shortest(a, b);
  /** @type {Pair[]} */
  const found = [];
  let [fromA, fromB] = [0, 0];
  for (const [toA, toB] of [...anchors, /** @type {Pair} */ ([a.length, b.length])]) {
    const between = matches(a.slice(fromA, toA), b.slice(fromB, toB));
    for (const [x, y] of between) found.push([x + fromA, y + fromB]);
    if (toA < a.length) found.push([toA, toB]);
    [fromA, fromB] = [toA + 1, toB + 1];
  }
  return found;
}

/**
 * Finds items that occur exactly once in each list and in the same order.
 *
 * @param {string[]} a @param {string[]} b @returns {Pair[]}
 */
function unique(a, b) {
  const inB = once(b);
  const pairs = [...once(a)].flatMap(([thing, x]) => {
    const y = inB.get(thing);
    return x < 0 || y === undefined || y < 0 ? [] : [{ x, y, before: /** @type {any} */ (null) }];
  });
  /** @type {typeof pairs} the last of the longest rows so far, by length */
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
  /** @type {Pair[]} */
  const found = [];
  for (let pair = rows.at(-1) ?? null; pair; pair = pair.before) found.push([pair.x, pair.y]);
  return found.reverse();
}

/** Maps each item to its index, or to -1 if it occurs more than once. @param {string[]} things */
function once(things) {
  /** @type {Map<string, number>} */
  const places = new Map();
  for (const [at, thing] of things.entries()) places.set(thing, places.has(thing) ? -1 : at);
  return places;
}

/**
 * Runs Myers' greedy diff algorithm. Finds no matches if the lists differ too much.
 *
 * @param {string[]} a @param {string[]} b @returns {Pair[]}
 */
function shortest(a, b) {
  const most = Math.min(a.length + b.length, MOST_STEPS);
  const reach = new Int32Array(2 * most + 3);
  const middle = most + 1;
  const trail = [];
  for (let steps = 0; steps <= most; steps += 1) {
    trail.push(reach.slice(middle - steps - 1, middle + steps + 2));
    for (let k = -steps; k <= steps; k += 2) {
      const isDown = k === -steps || (k !== steps && reach[middle + k - 1] < reach[middle + k + 1]);
      let x = isDown ? reach[middle + k + 1] : reach[middle + k - 1] + 1;
      while (x < a.length && x - k < b.length && a[x] === b[x - k]) x += 1;
      reach[middle + k] = x;
      if (x >= a.length && x - k >= b.length) return back(trail, a.length, b.length);
    }
  }
  return [];
}

/** @param {Int32Array[]} trail how far each diagonal got, by steps @param {number} x @param {number} y @returns {Pair[]} */
function back(trail, x, y) {
  /** @type {Pair[]} */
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
