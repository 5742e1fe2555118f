/**
 * Line-based three-way merge.
 *
 * @typedef {import("./encodings.js").DecodedText} DecodedText
 * @typedef {{kind: "same" | "left" | "right" | "both" | "clash", base: string[], left: string[], right: string[]}} Hunk
 *   `left` and `right`: only that side changed the lines. `both`: both sides made the same change. `clash`: the
 *   sides made different changes.
 * @typedef {"left" | "right" | "two"} HunkChoice the side to keep in a `clash` hunk, where "two" keeps both
 */
import { commonSubsequence } from "./diff.js";

/** @param {DecodedText} left @param {DecodedText} right @param {DecodedText | null} base null if the common ancestor is no longer stored @returns {Hunk[]} */
export function computeHunks(left, right, base) {
  const parts = base ? threeWayHunks(left.lines, right.lines, base.lines) : twoWayHunks(left.lines, right.lines);
  return parts.flatMap((part) => (part.kind === "clash" ? trimCommonLines(part) : part));
}

/** The merged text. @param {Hunk[]} parts @param {Map<Hunk, HunkChoice>} picks @param {DecodedText} left @param {DecodedText} right @param {DecodedText | null} base @returns {DecodedText} */
export function applyMerge(parts, picks, left, right, base) {
  const lines = parts.flatMap((part) => {
    if (part.kind === "same") return part.base;
    const pick = part.kind === "clash" ? picks.get(part) : part.kind;
    if (pick === "two") return [...part.left, ...part.right];
    return pick === "right" ? part.right : part.left;
  });
  const [a, b] = [left, right].map(({ charset, hasBom }) => ({ charset, hasBom }));
  const isPlain = (/** @type {typeof a} */ form) => form.charset === "ascii";
  const form = isPlain(a)
    ? b
    : isPlain(b)
      ? a
      : preferChanged(a, b, base && { charset: base.charset, hasBom: base.hasBom });
  return {
    ...form,
    lines,
    end: preferChanged(left.end, right.end, base && base.end),
    hasFinalNewline: preferChanged(left.hasFinalNewline, right.hasFinalNewline, base && base.hasFinalNewline),
  };
}

/**
 * Merges all versions into one text. Returns null if any changes overlap.
 *
 * @param {DecodedText[]} texts @param {DecodedText | null} base @returns {DecodedText | null}
 */
export function mergeAll([text, ...others], base) {
  for (const other of others) {
    const parts = computeHunks(text, other, base);
    if (!haveCompatibleEncodings(text, other) || parts.some(({ kind }) => kind === "clash")) return null;
    text = applyMerge(parts, new Map(), text, other, base);
  }
  return text;
}

/**
 * Whether two texts have compatible encodings. This cannot be determined for an unknown encoding.
 *
 * @param {DecodedText} left @param {DecodedText} right
 */
export const haveCompatibleEncodings = (left, right) =>
  left.charset === right.charset || [left, right].every(({ charset }) => charset !== "8-bit") || isEitherAscii(left, right);

/** @param {DecodedText} left @param {DecodedText} right */
const isEitherAscii = (left, right) => [left, right].some(({ charset }) => charset === "ascii");

/**
 * Prefers the side that differs from the base.
 *
 * @template T @param {T} left @param {T} right @param {T | null} base @returns {T}
 */
function preferChanged(left, right, base) {
  return base !== null && JSON.stringify(left) === JSON.stringify(base) ? right : left;
}

/** @typedef {{side: "left" | "right", from: number, to: number, lines: string[]}} Change a range of base lines and its replacement */

/** @param {string[]} left @param {string[]} right @param {string[]} base @returns {Hunk[]} */
function threeWayHunks(left, right, base) {
  const changes = [...diffAgainstBase(left, "left", base), ...diffAgainstBase(right, "right", base)];
  changes.sort((one, other) => one.from - other.from || one.to - other.to);
  /** @type {Hunk[]} */
  const parts = [];
  let done = 0;
  while (changes.length) {
    const group = changes.splice(0, 1);
    const { from } = group[0];
    let { to } = group[0];
    while (changes.length && changesOverlap(changes[0], group[group.length - 1], to)) {
      to = Math.max(to, changes[0].to);
      group.push(...changes.splice(0, 1));
    }
    const version = (/** @type {"left" | "right"} */ side) => {
      const own = group.filter((change) => change.side === side);
      const kept = own.map((change, at) => base.slice(own[at - 1]?.to ?? from, change.from).concat(change.lines));
      return kept.flat().concat(base.slice(own.at(-1)?.to ?? from, to));
    };
    if (from > done) parts.push({ kind: "same", base: base.slice(done, from), left: [], right: [] });
    parts.push(classifyHunk(base.slice(from, to), version("left"), version("right")));
    done = to;
  }
  return done < base.length ? [...parts, { kind: "same", base: base.slice(done), left: [], right: [] }] : parts;
}

/** @param {string[]} version @param {"left" | "right"} side @param {string[]} base @returns {Change[]} */
function diffAgainstBase(version, side, base) {
  /** @type {Change[]} */
  const changes = [];
  let [from, first] = [0, 0];
  for (const [to, last] of [...commonSubsequence(base, version), [base.length, version.length]]) {
    if (to > from || last > first) changes.push({ side, from, to, lines: version.slice(first, last) });
    [from, first] = [to + 1, last + 1];
  }
  return changes;
}

/**
 * Whether two changes overlap. Changes to adjacent lines do not, but an insertion between them could belong to either.
 *
 * @param {Change} next @param {Change} last @param {number} end
 */
const changesOverlap = (next, last, end) =>
  next.from < end || (next.from === end && (next.from === next.to || last.from === last.to));

/** @param {string[]} left @param {string[]} right @returns {Hunk[]} */
function twoWayHunks(left, right) {
  /** @type {Hunk[]} */
  const parts = [];
  let [l, r] = [0, 0];
  const end = /** @type {import("./diff.js").IndexPair} */ ([left.length, right.length]);
  for (const [toLeft, toRight] of [...commonSubsequence(left, right), end]) {
    if (toLeft > l || toRight > r)
      parts.push({ kind: "clash", base: [], left: left.slice(l, toLeft), right: right.slice(r, toRight) });
    if (toLeft < left.length) appendUnchangedLine(parts, left[toLeft]);
    [l, r] = [toLeft + 1, toRight + 1];
  }
  return parts;
}

/** @param {Hunk[]} parts @param {string} line */
function appendUnchangedLine(parts, line) {
  const last = parts[parts.length - 1];
  if (last?.kind === "same") last.base.push(line);
  else parts.push({ kind: "same", base: [line], left: [], right: [] });
}

/** @param {string[]} base @param {string[]} left @param {string[]} right @returns {Hunk} */
function classifyHunk(base, left, right) {
  const equal = (/** @type {string[]} */ a, /** @type {string[]} */ b) =>
    a.length === b.length && a.every((line, at) => line === b[at]);
  const kind = equal(left, right) ? "both" : equal(base, right) ? "left" : equal(base, left) ? "right" : "clash";
  return { kind, base, left, right };
}

/**
 * Trims the lines that both sides have in common from the ends of an overlapping change.
 *
 * @param {Hunk} clash @returns {Hunk[]}
 */
function trimCommonLines({ base, left, right }) {
  const maxCommon = Math.min(left.length, right.length);
  let start = 0;
  while (start < maxCommon && left[start] === right[start]) start += 1;
  let end = 0;
  while (end < maxCommon - start && left[left.length - 1 - end] === right[right.length - 1 - end]) end += 1;
  const commonHunk = (/** @type {string[]} */ lines) =>
    lines.length ? [/** @type {Hunk} */ ({ kind: "both", base: [], left: lines, right: lines })] : [];
  return [
    ...commonHunk(left.slice(0, start)),
    { kind: "clash", base, left: left.slice(start, left.length - end), right: right.slice(start, right.length - end) },
    ...commonHunk(left.slice(left.length - end)),
  ];
}
