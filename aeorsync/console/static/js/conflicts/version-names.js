/** Names versions by author if that distinguishes them, otherwise by node or time. */
import { formatDate } from "../parts/formatting.js";
import { capitalize } from "../parts/nodes.js";
import { t } from "../parts/translation.js";
import { isMember } from "../session.js";

/** @typedef {import("../api-types.js").Version} Version */

/** User and node names seen so far. @type {Set<string>} */
const properNames = new Set();
/** @param {string | null | undefined} name */
const recordProperName = (name) => (name ? (properNames.add(name), name) : null);

/** Whether a text starts with a user or node name rather than a description. @param {string} text */
export const startsWithProperName = (text) => [...properNames].some((name) => text === name || text.startsWith(`${name} `) || text.startsWith(`${name},`));

/** Whether a name is that of a server's root key. @param {string | null} name */
export const isRootKeyName = (name) => /^root( on .+)?$/.test(name ?? "");

/**
 * Returns a version's author. A key without a specific user is identified by its label, and the root key is "root on NODE", as in
 * `wire/authors.py`.
 *
 * @param {Pick<Version, "author"> & {node_name?: string | null}} version
 */
export function authorName({ author, node_name: nodeName }) {
  if (!author) return null;
  if (author.is_link) return t`a visitor`;
  const name = author.username && author.username !== "root" ? author.username : author.label || author.username;
  return recordProperName(name === "root" && nodeName ? t`${name} on ${nodeName}` : name);
}

/** Returns where a version was written. A member knows devices, but no nodes. @param {Version} version */
export function versionNodeName(version) {
  const device = version.author?.label === version.author?.username ? null : version.author?.label;
  if (isMember()) return recordProperName(device) ?? t`the server`;
  return recordProperName(version.node_name) ?? t`node ${String(version.node_id).slice(-4)}`;
}

/** Returns the person or device that wrote a version, or else where it was written. @param {Version} version */
export const writerName = (version) => authorName(version) ?? versionNodeName(version);

/** @param {Version} version */
export const versionTime = (version) => (version.deleted ? version.updated_at : version.mtime || version.updated_at);

/** Capitalizes a description, but preserves the case of user and node names. @param {string} name */
export const capitalizeVersionName = (name) => (startsWithProperName(name) ? name : capitalize(name));

/** @param {Version[]} versions @returns {string[]} one name for each version */
export function distinctVersionNames(versions) {
  const on = (/** @type {Version} */ version, /** @type {string | null | undefined} */ origin) => {
    const author = authorName(version);
    return author && origin && origin !== author && !isRootKeyName(author) ? t`${author} on ${origin}` : (author ?? origin);
  };
  const namingStrategies = [
    writerName,
    (/** @type {Version} */ version) => on(version, version.author?.label),
    (/** @type {Version} */ version) => on(version, versionNodeName(version)),
    (/** @type {Version} */ version) => t`the version from ${formatDate(versionTime(version))}`,
  ];
  for (const strategy of namingStrategies) {
    const names = versions.map(strategy);
    if (names.every(Boolean) && new Set(names).size === versions.length) return /** @type {string[]} */ (names);
  }
  const chronological = [...versions].sort((one, other) => one.updated_at - other.updated_at);
  const words = versions.length === 2 ? [t`the earlier version`, t`the later version`] : [];
  return versions.map((version) => words[chronological.indexOf(version)] ?? t`version ${chronological.indexOf(version) + 1}`);
}
