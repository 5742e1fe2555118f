/** Lists the changes since a snapshot, with a restore action for each. */
import { isNodeWritable } from "../parts/allowed-actions.js";
import { encodePath, getJson } from "../parts/api.js";
import { emptyState, pageHeading, cardSection } from "../parts/components.js";
import { clippedTitle, h, linkButton, listItem, replaceContent, softParagraph } from "../parts/dom.js";
import { refreshOnEvents } from "../parts/events.js";
import { baseName, formatDate, formatList, parentPath, snapshotDisplayName } from "../parts/formatting.js";
import { icon, iconNameForEntry } from "../parts/icons.js";
import { busyButton } from "../parts/notices.js";
import { t } from "../parts/translation.js";
import { restorePath, restoreWholeSnapshot } from "./restore.js";

/** @typedef {import("../api-types.js").Snapshot} Snapshot */
/** @typedef {{path: string, change_type: "added" | "modified" | "deleted", entry_type: 2 | 3 | 8, content_type: string | null}} Change */

const MAX_CHANGES = 1000;
const CHANGE_LABELS = /** @type {const} */ ([
  ["modified", t`modified`],
  ["deleted", t`deleted`],
  ["added", t`new`],
]);

/** @param {HTMLElement} main @param {string} idOrName the snapshot's id or name @param {AbortSignal} signal */
export async function showChangesSinceSnapshot(main, idOrName, signal) {
  /** @type {{items: Snapshot[]}} */
  const { items } = await getJson("/versions/snapshots", signal);
  const snapshot = items.find((item) => item.id === idOrName || item.name === idOrName);
  if (!snapshot) {
    const back = linkButton("#/snapshots", t`All snapshots`);
    return replaceContent(main, emptyState("snapshots", t`Snapshot not found`, t`The snapshot was deleted or has expired.`, back));
  }
  const [id, name] = [snapshot.id, snapshotDisplayName(snapshot.name)];
  const container = h("div");
  const summaryLine = h("span", null, t`Loading changes…`);
  replaceContent(
    main,
    pageHeading(
      t`Changes since “${name}”`,
      [
        linkButton(`#/files?at=${id}`, icon("files"), t`Browse`),
        isNodeWritable() && busyButton(() => restoreWholeSnapshot(snapshot), { class: "primary" }, icon("undo"), t`Restore all files`),
      ],
      h("span", null, h("a", { href: "#/snapshots" }, t`Snapshots`), ` · ${formatDate(snapshot.created_at)} · `, summaryLine),
    ),
    container,
  );
  const draw = async () => {
    /** @type {{items: Change[], next: string | null}} */
    const { items: all, next } = await getJson(`/versions/snapshots/${id}/changes?limit=${MAX_CHANGES}`, signal);
    // Omit a folder if a change inside it is listed.
    const folders = new Set(all.map(({ path }) => parentPath(path)));
    const changes = all.filter(({ path, entry_type: kind }) => kind !== 3 || !folders.has(path));
    summaryLine.textContent = (next ? t`at least ` : "") + describeChangeCounts(changes);
    replaceContent(container, changesView(snapshot, changes, !!next));
  };
  refreshOnEvents(signal, /^(entries|versions_restored|syncs|reset)/, 500, draw);
  await draw();
}

/** @param {Change[]} changes */
function describeChangeCounts(changes) {
  const parts = CHANGE_LABELS.flatMap(([type, label]) => {
    const many = changes.filter((change) => change.change_type === type).length;
    return many ? `${many} ${label}` : [];
  });
  return formatList(parts) || t`no changes`;
}

/** @param {Snapshot} snapshot @param {Change[]} changes @param {boolean} hasMore */
function changesView(snapshot, changes, hasMore) {
  if (!changes.length) return [emptyState("check", t`No changes since this snapshot`, t`All files match the snapshot.`)];
  const old = changes.filter(({ change_type: type }) => type !== "added");
  const added = changes.filter(({ change_type: type }) => type === "added");
  return [
    old.length > 0 && changesSection(snapshot, t`Modified or deleted`, old, true),
    added.length > 0 && changesSection(snapshot, t`Added`, added, false),
    hasMore &&
      softParagraph(t`There are too many changes to list. Browse the snapshot to see the rest.`),
  ];
}

/** @param {Snapshot} snapshot @param {string} title @param {Change[]} changes @param {boolean} isRestorable whether the rows offer a restore */
function changesSection(snapshot, title, changes, isRestorable) {
  let last = "/";
  const rows = changes.flatMap((change) => {
    const folder = parentPath(change.path);
    const head =
      folder !== last &&
      h(
        "li",
        { class: "folder" },
        h("h3", { class: "clip grow" }, folder === "/" ? t`Top level` : folder),
        isRestorable && folder !== "/" && restoreButton(snapshot, folder, t`Restore this folder`),
      );
    last = folder;
    return [head, changeRow(snapshot, change)];
  });
  return cardSection(title, [], h("ul", { class: "lines since" }, rows));
}

/** @param {Snapshot} snapshot @param {string} path @param {string} label */
const restoreButton = (snapshot, path, label) =>
  isNodeWritable() && busyButton(() => restorePath(snapshot, path), { class: "quiet strong", "aria-label": `${label}: ${baseName(path)}` }, label);

/** @param {Snapshot} snapshot @param {Change} change */
function changeRow(snapshot, { path, entry_type, content_type, change_type: type }) {
  const name = baseName(path);
  const folder = `#/files${encodePath(parentPath(path))}`;
  const href = type === "deleted" ? `${folder}?at=${snapshot.id}` : `${folder}?show=${encodeURIComponent(name)}`;
  return listItem(
    icon(iconNameForEntry({ entry_type, content_type })),
    h("a", { class: "grow", href }, clippedTitle(name)),
    type !== "added" &&
      h("span", { class: type === "deleted" ? "tag bad" : "tag" }, type === "deleted" ? t`deleted` : t`modified`),
    type !== "added" && restoreButton(snapshot, path, t`Restore`),
  );
}
