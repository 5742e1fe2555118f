/** Restores file versions and undoes changes. An undo reverts exactly one change or does nothing. */
import { explainForbiddenWrite } from "../files/actions.js";
import { canAddTo, canUpdate } from "../parts/allowed-actions.js";
import { encodePath, fileUrl, nullIfNotFound, postJson, requestJson, sendRequest } from "../parts/api.js";
import { baseName, formatTimeInSentence, parentPath } from "../parts/formatting.js";
import { showNotice } from "../parts/notices.js";
import { t } from "../parts/translation.js";
import { offerUndo } from "../parts/undo.js";
import { isAdministrator } from "../session.js";
import { fetchFileHistory } from "./versions.js";

/** @typedef {import("./versions.js").FileVersion} FileVersion */
/**
 * @typedef {object} UndoableChange
 * @property {string} path
 * @property {string} version the version that the change wrote
 * @property {{version: string} | {snapshot: string} | null} before the replaced version, or null if the path did not exist
 * @property {boolean} hasResolved whether the change replaced several conflicting versions
 */

/** @param {string} path @param {{version: string} | {snapshot: string}} json */
const postRestore = (path, json) => postJson(`/versions/restore${encodePath(path)}`, json);

/** Returns the entry at a path without following symlinks, or null if there is none. @param {string} path */
async function fetchCurrentVersion(path) {
  const response = await sendRequest("HEAD", fileUrl(path, { nofollow: "true" })).catch(nullIfNotFound);
  return response && { version: response.headers.get("X-AeorSync-Version") ?? "", etag: response.headers.get("ETag") ?? "" };
}

/** @param {UndoableChange} change */
export async function revertChange({ path, version, before, hasResolved }) {
  const current = await fetchCurrentVersion(path);
  if (current?.version !== version)
    throw new Error(t`${baseName(path)} has been modified since, so it was left unchanged. All versions are in its history.`);
  if (hasResolved) await postJson(`/sync/conflicts${encodePath(path)}`, { undo: version });
  else if (before) await postRestore(path, before);
  else await requestJson("DELETE", fileUrl(path), { headers: { "If-Match": current.etag } });
}

/** Whether the user can write an earlier version to a path. @param {string} path @param {boolean} exists @param {AbortSignal} signal */
export const canRestoreTo = (path, exists, signal) => (exists ? canUpdate(path, signal) : canAddTo(parentPath(path), signal));

/**
 * Whether the user can restore a version. Only root can restore a version that exists only in a snapshot.
 *
 * @param {FileVersion} old
 */
export const canRestoreVersion = ({ end }) => end !== "now" && (end !== "unknown" || isAdministrator());

/** @param {string} path @param {FileVersion} fileVersion */
export async function restoreVersion(path, fileVersion) {
  const { current } = await fetchFileHistory(path);
  /** @type {{changed: number, kept: {version: string}[], auto_snapshot: string | null}} */
  const { changed, kept, auto_snapshot: snapshot } = await postRestore(path, { version: fileVersion.version }).catch((error) =>
    Promise.reject(isAdministrator() ? error : explainForbiddenWrite(error)),
  );
  if (!changed) return showNotice(t`${baseName(path)} already matches that version.`);
  const before = !current ? null : snapshot ? { snapshot } : kept[0] && { version: kept[0].version };
  const done = await fetchCurrentVersion(path);
  const text = t`Restored ${baseName(path)} as it was ${formatTimeInSentence(fileVersion.writtenAt)}.`;
  if (!done || before === undefined) return showNotice(text);
  offerUndo(text, import.meta.url, undoVersionRestore, { path, version: done.version, before, hasResolved: !!current && kept.length > 1 });
}

/** @param {UndoableChange} change */
export async function undoVersionRestore(change) {
  await revertChange(change);
  showNotice(change.before ? t`Reverted ${baseName(change.path)}.` : t`Deleted ${baseName(change.path)} again.`);
}
