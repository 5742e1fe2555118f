/** Point-in-time restore of a file, a folder or all files, with preview and undo. */
import { describeOmittedTemporaryFiles, explainForbiddenWrite } from "../files/actions.js";
import { fileName } from "../files/names.js";
import { shortFolderTitle } from "../files/places.js";
import { describeSkippedPrivateFolders, privateStorePath } from "../files/private.js";
import { fetchAllowedActions } from "../parts/allowed-actions.js";
import { encodePath, postJson } from "../parts/api.js";
import { cardSection, emptyState, pageHeading } from "../parts/components.js";
import { formField } from "../parts/dialogs.js";
import { clippedDetail, clippedName, h, isolatedText, lineList, linkButton, listItem, primaryButton, replaceContent, softParagraph } from "../parts/dom.js";
import { refreshOnEvents } from "../parts/events.js";
import { baseName, formatCount, formatList, formatNumber, formatSize, formatTimeInSentence, parentPath } from "../parts/formatting.js";
import { icon, warningHint } from "../parts/icons.js";
import { showNotice, withBusyButton } from "../parts/notices.js";
import { t } from "../parts/translation.js";
import { offerUndo } from "../parts/undo.js";
import { isAdministrator } from "../session.js";
import { fileHistoryLink, pointInTimeLink, timelineLink } from "./links.js";

/**
 * @typedef {{path: string, change: "back" | "older" | "gone", version: string | null, size: number, was_at: string | null}} Change
 * @typedef {{changed: number, changes: Change[], unknown: string[], stays: number, before: number | null, private?: string[], earliest?: number, may_omit_deleted?: boolean, omits_temporary?: boolean, temporary?: string[]}} RestoreResult
 */

const DAY_MS = 86_400_000;
const CHANGE_LABELS = { back: t`will be restored`, older: t`will be reverted`, gone: t`will be deleted` };

/** @param {string} path @param {{at: number, dry_run?: boolean, check_content?: boolean}} json @returns {Promise<RestoreResult>} */
const postRestore = (path, json) =>
  postJson(`/versions/restore${encodePath(path)}`, json).catch((error) =>
    Promise.reject(isAdministrator() || json.dry_run ? error : explainForbiddenWrite(error)),
  );

/** @param {HTMLElement} main @param {string} path @param {number} requestedTime a timestamp, or 0 for yesterday @param {AbortSignal} signal */
export async function showPointInTime(main, path, requestedTime, signal) {
  const at = requestedTime || Date.now() - DAY_MS;
  const name = path === "/" ? t`All files` : fileName(path);
  const container = h("div", { class: "stack" });
  const when = h("input", { type: "datetime-local", required: true, value: toDateTimeInputValue(at), max: toDateTimeInputValue(Date.now()) });
  const choose = (/** @type {SubmitEvent} */ event) => {
    event.preventDefault();
    // Keep the exact timestamp if the field was not edited.
    location.hash = pointInTimeLink(path, when.value === toDateTimeInputValue(at) ? at : new Date(when.value).getTime());
  };
  const preview = () => postRestore(path, { at, dry_run: true, check_content: true });
  const draw = async () => {
    const [result, allowed] = await Promise.all([preview(), fetchAllowedActions(path, signal)]);
    replaceContent(container, restorePreview(path, at, (allowed.may_update || allowed.may_change_contents) && !allowed.is_read_only, result));
  };
  replaceContent(
    main,
    pageHeading(
      path === "/" ? t`All files as they were ${formatTimeInSentence(at)}` : t`${name} as it was ${formatTimeInSentence(at)}`,
      [linkButton(timelineLink(path), icon("history"), t`Timeline`)],
      t`You can preview the changes before restoring.`,
    ),
    h(
      "form",
      { class: "card asked", onsubmit: choose },
      formField(t`Date and time`, when),
      h("button", { type: "submit" }, t`Preview restore`),
    ),
    container,
  );
  refreshOnEvents(signal, /^(entries|versions_restored|syncs|reset)/, 500, draw);
  await draw();
}

/** Formats a local time for the input field. @param {number} at */
const toDateTimeInputValue = (at) => new Date(at - new Date(at).getTimezoneOffset() * 60_000).toISOString().slice(0, 16);

/** Lists the names of the first few paths. @param {string[]} paths @param {number} total */
function listFirstNames(paths, total) {
  const first = paths.slice(0, 5).map(fileName);
  return formatList(total > first.length ? [...first, t`${formatNumber(total - first.length)} more`] : first);
}

/** @param {string} path @param {number} at @param {boolean} canWrite @param {RestoreResult} then */
function restorePreview(path, at, canWrite, { changed, changes, unknown, stays: unrestoredCount, earliest, may_omit_deleted: mayOmitDeleted, omits_temporary: omitsTemporary, temporary, private: skippedPrivate = [] }) {
  const root = skippedPrivate.find((one) => path === one || `${path}/`.startsWith(`${privateStorePath(one)}/`));
  if (root) return [emptyState("lock", t`In a private folder`, t`${root} is private. Use the aeorsync client to restore its files.`)];
  if (earliest) {
    const later = linkButton(pointInTimeLink(path, earliest), t`Show the earliest state`);
    return [emptyState("history", t`No files yet`, t`The first files were added ${formatTimeInSentence(earliest)}.`, later)];
  }
  const outcome = unrestoredCount === 1 ? t`That file will be left unchanged.` : t`Those files will be left unchanged.`;
  const text = `${t`No version from that time is available for ${listFirstNames(unknown, unrestoredCount)}.`} ${outcome}`;
  const expiry = t`The trash does not go back that far, so deleted files may stay missing.`;
  const warning = `${mayOmitDeleted ? `${expiry} ` : ""}${unknown.length ? text : ""}${describeSkippedPrivateFolders(skippedPrivate)}${describeOmittedTemporaryFiles(omitsTemporary, temporary)}`;
  const warningElement = !!warning && warningHint(h("span", null, warning));
  const same = skippedPrivate.length ? "" : t`All files with a version from that time already match it.`;
  if (!changed) return [warningElement, emptyState("check", t`Nothing to restore`, same)];
  // Omit a folder if a change inside it is listed.
  const folders = new Set(changes.map((change) => parentPath(change.path)));
  const rows = changes.filter((change) => !folders.has(change.path)).map(changeRow);
  const act = withBusyButton(() => restoreToTime(path, at));
  return [
    warningElement,
    cardSection(
      t`Changes to apply`,
      [canWrite && primaryButton(act, icon("undo"), t`Restore this state`)],
      lineList(rows),
      changed > changes.length && softParagraph(t`Showing the first of ${formatCount(changed, "change")}.`),
    ),
  ];
}

/** @param {Change} change */
const changeRow = ({ path, change, version, size: bytes, was_at: previousPath }) =>
  listItem(
    h(
      "a",
      { class: "grow", href: fileHistoryLink(previousPath ?? path, version ?? undefined) },
      clippedName(fileName(path)),
      clippedDetail(isolatedText(parentPath(path)), version && ` · ${formatSize(bytes)}`),
    ),
    h("span", { class: change === "gone" ? "tag bad" : change === "back" ? "tag good" : "tag" }, CHANGE_LABELS[change]),
  );

/** @param {string} path @param {number} at */
async function restoreToTime(path, at) {
  const { changed, before, stays: unrestoredCount, unknown, private: skippedPrivate } = await postRestore(path, { at });
  const complete =
    path === "/"
      ? t`Restored all files as they were ${formatTimeInSentence(at)}: ${formatCount(changed, "change")}.`
      : t`Restored ${baseName(path)} as it was ${formatTimeInSentence(at)}: ${formatCount(changed, "change")}.`;
  const partial = t`Partially restored: ${formatCount(changed, "change")}. Could not restore ${listFirstNames(unknown, unrestoredCount)}.`;
  const text = unrestoredCount ? partial : complete;
  if (before && changed) offerUndo(text + describeSkippedPrivateFolders(skippedPrivate), import.meta.url, undoRestoreToTime, path, before);
  else showNotice(text + describeSkippedPrivateFolders(skippedPrivate));
}

/** @param {string} path @param {number} before the timestamp just before the restore */
export async function undoRestoreToTime(path, before) {
  // Do not silently revert changes that others have made since.
  const since = await postRestore(path, { at: before + 1, dry_run: true });
  if (since.changed || since.unknown.length) {
    location.hash = pointInTimeLink(path, before);
    return showNotice(t`Files have changed since the restore, so it was not undone. Review the changes.`);
  }
  const { stays: unrestoredCount, unknown } = await postRestore(path, { at: before });
  if (unrestoredCount) throw new Error(t`Partially undone. Could not restore ${listFirstNames(unknown, unrestoredCount)}.`);
  showNotice(t`${shortFolderTitle(path)}: the restore was undone.`);
}
