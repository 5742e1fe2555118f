/**
 * Splits two texts into hunks, and joins the lines that the user chooses. Only the node merges automatically.
 *
 * @typedef {import("./encodings.js").DecodedText} DecodedText
 * @typedef {{isSame: boolean, left: string[], right: string[], editor?: "left" | "right"}} Hunk `editor` is the only side that
 *   changed these lines, if that is known
 * @typedef {"left" | "right" | "two"} HunkChoice the side to keep, where "two" keeps both
 */
import { commonSubsequence } from "./diff.js";

/** @param {DecodedText} left @param {DecodedText} right @param {DecodedText | null} base null if the common ancestor is unknown @returns {Hunk[]} */
export function computeHunks({ lines: left }, { lines: right }, base) {
  const [isLeftUnchanged, isRightUnchanged] = [left, right].map((lines) => (base ? unchangedTest(lines, base.lines) : () => false));
  /** @type {Hunk[]} */
  const hunks = [];
  let [fromLeft, fromRight] = [0, 0];
  for (const [toLeft, toRight] of [...commonSubsequence(left, right), [left.length, right.length]]) {
    if (toLeft > fromLeft || toRight > fromRight) {
      const editor = isLeftUnchanged(fromLeft, toLeft) ? "right" : isRightUnchanged(fromRight, toRight) ? "left" : undefined;
      hunks.push({ isSame: false, left: left.slice(fromLeft, toLeft), right: right.slice(fromRight, toRight), editor });
    }
    if (toLeft < left.length) {
      if (!hunks.at(-1)?.isSame) hunks.push({ isSame: true, left: [], right: [] });
      hunks[hunks.length - 1].left.push(left[toLeft]);
    }
    [fromLeft, fromRight] = [toLeft + 1, toRight + 1];
  }
  return hunks;
}

/**
 * Returns a test of whether a range of lines, with one line before and after it, is as in the base.
 *
 * @param {string[]} lines @param {string[]} base @returns {(from: number, to: number) => boolean}
 */
function unchangedTest(lines, base) {
  const inBase = new Map([[-1, -1], ...commonSubsequence(lines, base), [lines.length, base.length]]);
  return (from, to) => {
    for (let at = from; at <= to; at += 1) if (inBase.get(at) !== (inBase.get(at - 1) ?? NaN) + 1) return false;
    return true;
  };
}

/** @param {Hunk[]} hunks @param {Map<Hunk, HunkChoice>} picks @param {DecodedText} left @param {DecodedText} right @param {DecodedText | null} base @returns {DecodedText} */
export function joinChosenLines(hunks, picks, left, right, base) {
  const lines = hunks.flatMap((hunk) => {
    const pick = picks.get(hunk) ?? "left";
    return pick === "two" ? [...hunk.left, ...hunk.right] : hunk[pick];
  });
  const [a, b] = [left, right].map(({ encoding, hasBom }) => ({ encoding, hasBom }));
  const isPlain = (/** @type {typeof a} */ form) => form.encoding === "ascii";
  const form = isPlain(a)
    ? b
    : isPlain(b)
      ? a
      : preferChanged(a, b, base && { encoding: base.encoding, hasBom: base.hasBom });
  return {
    ...form,
    lines,
    end: preferChanged(left.end, right.end, base && base.end),
    hasFinalNewline: preferChanged(left.hasFinalNewline, right.hasFinalNewline, base && base.hasFinalNewline),
  };
}

/**
 * Whether two texts have compatible encodings. This cannot be determined for an unknown encoding.
 *
 * @param {DecodedText} left @param {DecodedText} right
 */
export const haveCompatibleEncodings = (left, right) =>
  left.encoding === right.encoding || [left, right].every(({ encoding }) => encoding !== "8-bit") || isEitherAscii(left, right);

/** @param {DecodedText} left @param {DecodedText} right */
const isEitherAscii = (left, right) => [left, right].some(({ encoding }) => encoding === "ascii");

/**
 * Prefers the side that differs from the base.
 *
 * @template T @param {T} left @param {T} right @param {T | null} base @returns {T}
 */
function preferChanged(left, right, base) {
  return base !== null && JSON.stringify(left) === JSON.stringify(base) ? right : left;
}
