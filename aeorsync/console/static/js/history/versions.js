/** Lists a file's current version and all restorable versions. */
import { authorName } from "../conflicts/version-names.js";
import { encodePath, getJson } from "../parts/api.js";
import { snapshotDisplayName } from "../parts/formatting.js";
import { t } from "../parts/translation.js";
import { isMember } from "../session.js";

/**
 * @typedef {object} FileVersion a version of a file
 * @property {string} version the version id
 * @property {"file" | "symlink"} kind
 * @property {number} size
 * @property {string} hash the content hash
 * @property {number} writtenAt
 * @property {number} until when it stopped being the current version, as far as is known, or Infinity for the current version
 * @property {"now" | "replaced" | "deleted" | "given up" | "in conflict" | "unknown"} end how the version ended, which is
 *   "unknown" for a version that exists only in a snapshot
 * @property {boolean} isMerged whether a merge replaced the version, or the current version is a merge
 * @property {string} author who wrote or deleted the version, or "" if unknown
 * @property {string[]} snapshots names of the snapshots that contain the version
 *
 * @typedef {{current: FileVersion | null, previousVersions: FileVersion[], isTruncated: boolean, isInConflict: boolean}} FileHistory
 *   `current` is null after a deletion. `previousVersions` is sorted newest first.
 * @typedef {import("../api-types.js").HistoryEntry} HistoryEntry @typedef {import("../api-types.js").RetainedVersion} RetainedVersion
 */

const MAX_VERSIONS = 1000;

/** @param {string} path @param {AbortSignal} [signal] @returns {Promise<FileHistory>} */
export async function fetchFileHistory(path, signal) {
  /** @type {{history: HistoryEntry[], kept: RetainedVersion[]}} */
  const { history, kept } = await getJson(`/versions/history${encodePath(path)}?limit=${MAX_VERSIONS}`, signal);
  // The first row is the current version, even if a snapshot also contains it.
  const exists = history.length > 0 && history[0].change_type !== "deleted";
  const current = exists ? { ...fromHistoryEntry(history[0]), until: Infinity, end: /** @type {const} */ ("now") } : null;
  const previousVersions = kept.map(fromRetainedVersion);
  for (const entry of history.slice(exists ? 1 : 0)) {
    if (!entry.version) continue;
    const old = fromHistoryEntry(entry);
    const same = previousVersions.find(({ version }) => version === old.version) ?? previousVersions.find(({ hash }) => hash === old.hash);
    if (same) same.snapshots.push(...old.snapshots);
    else previousVersions.push(old);
  }
  previousVersions.sort((one, other) => other.until - one.until || other.writtenAt - one.writtenAt);
  return { current, previousVersions, isTruncated: kept.length === MAX_VERSIONS, isInConflict: exists && history[0].conflict };
}

/** Names who wrote a version, and on which device. @param {HistoryEntry["author"]} author @param {string | null} [nodeName] */
function describeAuthor(author, nodeName) {
  const name = authorName({ author, node_name: nodeName });
  if (!name) return isMember() ? "" : (nodeName ?? "");
  const device = author?.is_link || author?.username === "root" ? null : author?.label;
  return device && device !== name ? t`${name} on ${device}` : name;
}

/** @param {HistoryEntry} step @returns {FileVersion} */
const fromHistoryEntry = ({ version = "", entry_type: type, size = 0, content_hash: hash = "", timestamp, ...entry }) => ({
  version, kind: type === 8 ? "symlink" : "file", size, hash: hash || version, end: "unknown", until: timestamp,
  isMerged: entry.is_merge === true,
  writtenAt: entry.updated_at ?? timestamp,
  author: describeAuthor(entry.author, entry.node_name),
  snapshots: entry.snapshot === "HEAD" || entry.snapshot === entry.id ? [] : [snapshotDisplayName(entry.snapshot)],
});

/** @param {RetainedVersion} kept @returns {FileVersion} */
const fromRetainedVersion = ({ version, kind, size, content_hash: hash, written_at: writtenAt, given_up_at: until, end, author, merged }) => ({
  version, kind, size, hash, writtenAt, until, end,
  isMerged: merged === true,
  author: describeAuthor(author),
  snapshots: [],
});
