/** Converts sync filters between user input, the node's glob patterns and descriptions. */
import { formatDate, formatList } from "../parts/formatting.js";
import { t } from "../parts/translation.js";

export const EVERYTHING_LABEL = t`Everything`;

const WILDCARD = /[*?[\]{}]/;
const MAX_PATTERNS = 100;

/**
 * Parses one line: "Photos" is a top-level folder, and "*.tmp" matches files anywhere.
 *
 * @param {string} line
 * @returns {string} the glob pattern to send to the node
 */
export function lineToGlob(line) {
  const text = line.trim().replace(/(?<=[^/])\/+$/, "");
  if (/^[!/]/.test(text) || text.startsWith("**/")) return text;
  return WILDCARD.test(text) && !text.includes("/") ? `**/${text}` : `/${text}`;
}

/** Parses a field with one pattern per line. @param {string} text */
export const textToGlobs = (text) => text.split("\n").filter((line) => line.trim()).map(lineToGlob);

/**
 * The node stores a folder as two patterns (the folder and its contents). The user sees one.
 *
 * @param {string[] | null} globs
 */
export const collapseFolderGlobs = (globs) =>
  (globs ?? []).filter((glob, _, all) => !glob.endsWith("/**") || !all.includes(glob.slice(0, -3)));

/** Describes a pattern. @param {string} glob */
export function describeGlob(glob) {
  const [, folder] = /^(\/.+)\/\*\*$/.exec(glob) ?? [];
  if (folder && !WILDCARD.test(folder)) return t`files in ${folder}`;
  const [, extension] = /^\*\*\/\*(\.[^*?[\]{}/]+)$/.exec(glob) ?? [];
  if (extension) return t`files ending in ${extension}`;
  const [, name] = /^\*\*\/([^*?[\]{}/]+)$/.exec(glob) ?? [];
  if (name) return t`anything named ${name}`;
  return WILDCARD.test(glob) || glob.startsWith("!") ? t`paths matching ${glob}` : glob;
}

/** Returns the reason the node would reject the patterns, or "" if they are valid. @param {string[]} globs */
export function findGlobError(globs) {
  if (globs.length > MAX_PATTERNS) return t`Enter at most ${MAX_PATTERNS} lines.`;
  const wrong = globs.find((glob) => /\*\*\*|\/\/|\/\.\.?(\/|$)/.test(glob) || !hasBalancedBrackets(glob));
  return wrong ? t`“${wrong}” cannot match any path. Check its asterisks, slashes and brackets.` : "";
}

/** @param {string} glob */
const hasBalancedBrackets = (glob) =>
  [/[[\]]/g, /[{}]/g].every((pair) => (glob.replace(/\\./g, "").match(pair) ?? []).length % 2 === 0);

/** Describes include and exclude patterns in one sentence. @param {string[]} includes @param {string[]} excludes */
export function describeFilters(includes, excludes) {
  const what = includes.length ? t`Only ${formatList(includes.map(describeGlob))}` : EVERYTHING_LABEL;
  return `${what}${excludes.length ? t`, except ${formatList(excludes.map(describeGlob))}` : ""}.`;
}

/**
 * Describes a connection's sync scope as configured on both nodes, without a final period.
 *
 * @param {import("../api-types.js").Peer} peer
 */
export const describeSyncScope = (peer) =>
  [
    describeFilters(collapseFolderGlobs(peer.sync_paths), collapseFolderGlobs(peer.excludes)).slice(0, -1),
    peer.direction === "pull" && t`this node only receives`,
    peer.direction === "push" && t`this node only sends`,
    peer.start_time && t`no files last modified before ${formatDate(peer.start_time)}`,
    (peer.given_paths || peer.given_excludes) && t`the peer does not share all of its files`,
  ]
    .filter(Boolean)
    .join("; ");
