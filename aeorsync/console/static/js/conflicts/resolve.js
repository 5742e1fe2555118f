/** Resolves conflicts. A resolution can be undone as long as the file has not been modified since. */
import { runForEach } from "../files/bulk.js";
import { fileName } from "../files/names.js";
import { encodePath, fileUrl, getJson, hasStatus, postJson, readEtag, requestJson, sendRequest } from "../parts/api.js";
import { formatCount, formatList } from "../parts/formatting.js";
import { showNotice } from "../parts/notices.js";
import { t } from "../parts/translation.js";
import { readSessionValue, writeSessionValue } from "../parts/undo.js";
import { distinctVersionNames, startsWithProperName, versionNodeName } from "./version-names.js";

/** @typedef {import("../api-types.js").Conflict} Conflict @typedef {import("../api-types.js").Version} Version */
/** @typedef {{text: string, at: number, versions: Record<string, string>}} Resolution `versions` maps each path to the version that resolved its conflict */

/** Resolutions made in this window, newest first. @type {Resolution[]} */
export const recentResolutions = readSessionValue("decisions") ?? [];

/** Resolutions started by this page. Their events may arrive before the response. @type {Set<string>} */
export const locallyResolvedPaths = new Set();

const MAX_PATHS_PER_REQUEST = 1000;

/** @param {string} text @param {Record<string, string>} versions */
function recordResolution(text, versions) {
  const resolution = { text, at: Date.now(), versions };
  if (!Object.keys(versions).length) return showNotice(text);
  recentResolutions.unshift(resolution);
  writeSessionValue("decisions", recentResolutions);
  showNotice(text, { label: t`Undo`, run: () => undoResolution(resolution) });
}

/** @param {Resolution} resolution */
export async function undoResolution(resolution) {
  const paths = Object.entries(resolution.versions);
  if (paths.length === 1) {
    const [[path, version]] = paths;
    await postJson(`/sync/conflicts${encodePath(path)}`, { undo: version });
  } else {
    for (let from = 0; from < paths.length; from += MAX_PATHS_PER_REQUEST) {
      /** @type {{items: {resolved: boolean, error: string}[]}} */
      const { items } = await postJson("/sync/conflicts", { undo: Object.fromEntries(paths.slice(from, from + MAX_PATHS_PER_REQUEST)) });
      const left = items.filter((item) => !item.resolved);
      if (left.length) throw new Error(`${formatCount(left.length, "file")} ${t`left unchanged`}: ${left[0].error}.`);
    }
  }
  recentResolutions.splice(recentResolutions.indexOf(resolution), 1);
  writeSessionValue("decisions", recentResolutions);
  showNotice(paths.length === 1 ? t`${fileName(paths[0][0])} is in conflict again.` : t`The files are in conflict again.`);
}

/** @param {Conflict} conflict @param {object} json */
function postResolution({ path, etag }, json) {
  locallyResolvedPaths.add(path);
  const url = `/sync/conflicts${encodePath(path)}`;
  return requestJson("POST", url, { json, headers: { "If-Match": etag } }).catch((error) => throwResolutionError(error, path, etag));
}

/**
 * Explains an error caused by resolving a conflict that has since changed, or that the key may only read.
 *
 * @param {unknown} error @param {string} path @param {string} etag @returns {Promise<never>}
 */
async function throwResolutionError(error, path, etag) {
  locallyResolvedPaths.delete(path);
  if (!hasStatus(error, 404, 412)) throw error;
  // A key's rules refuse with 404 too, and a damaged version with 412.
  const now = await getJson(`/sync/conflicts${encodePath(path)}`).catch(() => null);
  if (now?.etag === etag && hasStatus(error, 412)) throw error;
  if (now?.etag === etag) throw new Error(t`You do not have permission to do this. No changes were made.`);
  throw new Error(t`Someone else modified the file first. No changes were made.`);
}

/** @param {Conflict} conflict @param {Version} version */
export async function keepVersion(conflict, version) {
  const { path, versions } = conflict;
  const { version: done } = await postResolution(conflict, { pick: version.id });
  const name = distinctVersionNames(versions)[versions.indexOf(version)];
  recordResolution(
    version.deleted
      ? t`Deleted ${fileName(path)}.`
      : startsWithProperName(name) || name === versionNodeName(version)
        ? t`Kept ${name}'s version of ${fileName(path)}.`
        : t`Kept ${name} of ${fileName(path)}.`,
    { [path]: done },
  );
}

/**
 * Keeps the current version under the original name and saves each other version as a conflict copy.
 *
 * @param {Conflict} conflict
 */
export async function keepBothVersions(conflict) {
  const { version, copies } = await postResolution(conflict, { keep_both: "" });
  const names = copies.map((/** @type {{path: string}} */ copy) => `“${fileName(copy.path)}”`);
  recordResolution(t`Kept ${fileName(conflict.path)} and saved ${formatList(names)} next to it.`, { [conflict.path]: version });
}

/** Lets the node merge all versions. @param {Conflict} conflict */
export async function mergeVersions(conflict) {
  const { version } = await postResolution(conflict, { pick: "merge" });
  recordResolution(t`Merged the versions of ${fileName(conflict.path)}.`, { [conflict.path]: version });
}

/**
 * Saves the chosen lines as the resolution.
 *
 * @param {Conflict} conflict @param {Uint8Array<ArrayBuffer>} bytes
 * @param {boolean} isMerge false if they are all from one side, so that the history lists the other as discarded
 */
export async function saveMergedText({ path, etag, versions }, bytes, isMerge) {
  const headers = { "If-Match": etag, "Content-Type": versions[0].content_type || "text/plain", "X-AeorSync-Merged": String(isMerge) };
  locallyResolvedPaths.add(path);
  const response = await sendRequest("PUT", fileUrl(path), { body: bytes, headers }).catch((error) => throwResolutionError(error, path, etag));
  const stored = await response.json();
  const now = (await sendRequest("HEAD", fileUrl(path))).headers;
  const isOurs = readEtag(now) === stored.etag;
  recordResolution(t`Merged the versions of ${fileName(path)}.`, isOurs ? { [path]: String(now.get("X-AeorSync-Version")) } : {});
}

/** @param {Conflict[]} conflicts @param {(conflict: Conflict) => Version | "both"} choose */
export async function resolveConflicts(conflicts, choose) {
  /** @type {Record<string, string>} */
  const versions = {};
  // A bulk request carries no ETags, so it would discard versions that the user has not seen.
  const done = await runForEach(conflicts, async (conflict) => {
    const choice = choose(conflict);
    const { version } = await postResolution(conflict, choice === "both" ? { keep_both: "" } : { pick: choice.id });
    versions[conflict.path] = version;
  });
  if (done.length) recordResolution(t`${formatCount(done.length, "conflict")} resolved.`, versions);
}
