/**
 * A private folder consists of a marker file, `/diary`, and an encrypted store, `/diary.private`. The console
 * identifies private folders but never modifies their contents. It never asks for a passphrase, because its code is
 * served by the node, which must not learn the passphrase.
 */
import { encodePath, fileUrl, getJson, hasStatus, nullIfNotFound, sendRequest } from "../parts/api.js";
import { emptyState } from "../parts/components.js";
import { copyableText } from "../parts/dialogs.js";
import { baseName, formatCount, formatList, formatSize, shellQuote } from "../parts/formatting.js";
import { showError } from "../parts/notices.js";
import { t } from "../parts/translation.js";
import { nodeOrigin } from "../session.js";

const PAGE_SIZE = 10_000;

/** @param {{content_type?: string | null}} entry */
export const isPrivateMarker = ({ content_type: type }) => type?.split(";")[0] === "application/vnd.aeorsync.private";

/** @param {string} root the path of the marker file */
export const privateStorePath = (root) => `${root}.private`;

/** Returns the path of the file that identifies a store. @param {string} root */
const kdfFilePath = (root) => `${privateStorePath(root)}/.aeorsync-private/keys/kdf.json`;

/**
 * Maps each path in or at a store to its marker file. Queries the node only for names that suggest a store.
 *
 * @param {string[]} paths @param {string | null} [snapshot] @returns {Promise<Map<string, string>>}
 */
export async function findPrivateRoots(paths, snapshot) {
  /** @type {Map<string, boolean>} */
  const isRoot = new Map();
  const roots = new Map();
  for (const path of paths)
    for (const { index } of path.matchAll(/(?<=[^/])\.private(?=\/|$)/g)) {
      const root = path.slice(0, index);
      if (!isRoot.has(root)) isRoot.set(root, await hasKdfFile(root, snapshot));
      if (isRoot.get(root) && !roots.has(path)) roots.set(path, root);
    }
  return roots;
}

/** @param {string} root @param {string | null} [snapshot] */
async function hasKdfFile(root, snapshot) {
  return !!(await sendRequest("HEAD", fileUrl(kdfFilePath(root), { snapshot })).catch(nullIfNotFound));
}

/** Throws if any of these paths is inside a store. @param {string[]} paths */
export async function rejectPrivateStorePaths(paths) {
  const [root] = (await findPrivateRoots(paths)).values();
  if (root) throw privateFolderError(root);
}

/** @param {string} root */
export const privateFolderError = (root) => new Error(t`${root} is private and can be modified only with the aeorsync client. Nothing was changed.`);

/**
 * Adds the missing marker file or store of each private folder, marker files first. Rejects entries inside a store.
 *
 * @template {{path: string, name: string, entry_type: number, content_type?: string}} T
 * @param {T[]} entries @param {string | null} [snapshot] @returns {Promise<T[][]>} groups of entries that must be handled together
 */
export async function groupMarkersWithStores(entries, snapshot) {
  const contentPath = (/** @type {T} */ entry) => (isPrivateMarker(entry) ? privateStorePath(entry.path) : entry.path);
  const roots = await findPrivateRoots(entries.map(contentPath), snapshot);
  /** @type {Map<string, T[]>} */
  const groups = new Map();
  for (const entry of entries) {
    const root = roots.get(contentPath(entry));
    if (root && contentPath(entry) !== privateStorePath(root)) throw privateFolderError(root);
    const entryAt = (/** @type {string} */ path, /** @type {number} */ type) => ({ ...entry, path, name: baseName(path), entry_type: type });
    const hasMarker = root && (isPrivateMarker(entry) || (await isPrivateMarkerAt(root, snapshot)));
    groups.set(root ? privateStorePath(root) : entry.path, hasMarker ? [entryAt(root, 2), entryAt(privateStorePath(root), 3)] : [entry]);
  }
  return [...groups.values()];
}

/** @param {string} path @param {string | null} [snapshot] */
export const isPrivateMarkerAt = (path, snapshot) =>
  sendRequest("HEAD", fileUrl(path, { snapshot, nofollow: "true" })).then(
    ({ headers }) => isPrivateMarker({ content_type: headers.get("Content-Type") }),
    (error) => (hasStatus(error, 404) ? false : Promise.reject(error)),
  );

/** Returns the note about skipped private folders for a restore message. @param {string[]} [roots] */
export const describeSkippedPrivateFolders = (roots = []) => (roots.length ? ` ${t`Private folders left unchanged: ${formatList(roots)}.`}` : "");

/** @param {string} root */
export const privateSearchMessage = (root) => t`${root} is private, so the server cannot search it.`;

/**
 * Builds the placeholder shown instead of a private folder's contents.
 *
 * @param {string} root @param {string | null} snapshot @param {AbortSignal} signal
 */
export function privateFolderPlaceholder(root, snapshot, signal) {
  const command = `aeorsync sync ${shellQuote(`./${baseName(root)}`)} ${shellQuote(nodeOrigin() + encodePath(root))} --private`;
  const text = `${t`Open this folder with the aeorsync client. The console never asks for its passphrase.`} ${privateSearchMessage(root)}`;
  const card = emptyState("lock", t`Private folder`, text, copyableText(command, t`Command to run`));
  const showTotals = (/** @type {{files: number, bytes: number}} */ { files, bytes }) =>
    card.querySelector("h2")?.replaceChildren(t`Private folder: ${formatCount(files, "file")}, ${formatSize(bytes)}`);
  // A key may have access to the marker file but not to the store.
  measureStore(privateStorePath(root), snapshot, signal).then(showTotals, (error) => error.status === 404 || showError(error));
  return card;
}

/**
 * Measures the encrypted files in a store, excluding its metadata.
 *
 * @param {string} store @param {string | null} snapshot @param {AbortSignal} signal
 */
async function measureStore(store, snapshot, signal) {
  const sum = { files: 0, bytes: 0 };
  /** @type {string | null} */
  let after = "";
  while (after !== null) {
    /** @type {{items: import("../api-types.js").Entry[], next: string | null}} */
    const page = await getJson(`${fileUrl(store, { snapshot, depth: -1, limit: PAGE_SIZE })}&after=${encodeURIComponent(after)}`, signal);
    for (const { path, size: bytes } of page.items) {
      if (path.startsWith(`${store}/.`)) continue; // encrypted names never contain a dot
      sum.files += 1;
      sum.bytes += bytes;
    }
    after = page.next;
  }
  return sum;
}

/** Builds the placeholder shown instead of the conflicting versions of a file in a store. @param {string} root */
export const privateConflictPlaceholder = (root) =>
  emptyState(
    "lock",
    t`In a private folder`,
    t`${root} is private. Resolve this conflict with the aeorsync client. A resolution made without the folder's passphrase is treated as forged wherever the folder is synced.`,
    copyableText(`aeorsync conflicts list ${shellQuote(nodeOrigin() + encodePath(root))}`, t`Command to run`),
  );
