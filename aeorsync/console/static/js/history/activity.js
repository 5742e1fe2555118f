/** The Activity page: who added, changed, renamed or deleted what, and when. */
import { folderPicker } from "../files/folder-picker.js";
import { displayName, fileName } from "../files/names.js";
import { folderTitle, ownFolder } from "../files/places.js";
import { findPrivateRoots, isPrivateMarkerAt, privateStorePath } from "../files/private.js";
import { pendingDecisionsSection } from "../overview-decisions.js";
import { filePreviewLink } from "../parts/activity-feed.js";
import { encodePath } from "../parts/api.js";
import { cardSection, emptyState, pageHeading, relativeTime } from "../parts/components.js";
import { openFormDialog } from "../parts/dialogs.js";
import { h, isolatedText, linkButton, listItem, plainButton, replaceContent, replaceContentIfChanged, rowBody, smallText, statusTag, strongText } from "../parts/dom.js";
import { baseName, formatCount, formatDay, formatNumber, parentPath } from "../parts/formatting.js";
import { icon } from "../parts/icons.js";
import { t } from "../parts/translation.js";
import { watchConflicts } from "../parts/unresolved-conflicts.js";
import { isMember } from "../session.js";
import { activityLink, fileHistoryLink, timelineLink } from "./links.js";
import { followTimeline } from "./timeline-pages.js";

/** @typedef {import("./timeline-pages.js").TimelineDetail} Detail @typedef {import("./timeline-pages.js").TimelineFile} TimelineFile */

export const title = t`Activity`;

/** @type {Record<string, import("../parts/icons.js").IconName>} */
const ACTION_ICONS = { added: "plus", changed: "file", merged: "conflicts", renamed: "next", deleted: "trash", restored: "undo" };

/** @param {HTMLElement} main @param {import("../page-types.js").PageLocation} place @param {AbortSignal} signal */
export async function show(main, { path, query }, signal) {
  const canChoose = path === "/" && !!ownFolder() && !isMember();
  const isHome = canChoose && !query.has("all");
  const privateRoot = path !== "/" && (await isPrivateMarkerAt(path)) ? path : (await findPrivateRoots([path])).get(path);
  if (signal.aborted) return;
  const [conflictsArea, container] = [h("div"), h("div")];
  if (path === "/") watchConflicts(signal, (unresolved) => replaceContentIfChanged(conflictsArea, pendingDecisionsSection(null, unresolved)));
  replaceContent(
    main,
    pageHeading(
      path === "/" ? t`Activity` : t`Activity in ${folderName(privateRoot ?? path)}`,
      [
        canChoose && linkButton(isHome ? "#/activity?all" : "#/activity", isHome ? t`Show everyone's files` : t`Show only my files`),
        path !== "/" && linkButton(activityLink("/"), t`All folders`),
        linkButton("#/history", icon("search"), t`Find a lost file`),
        plainButton(() => chooseFolder(privateRoot ? parentPath(privateRoot) : path), icon("files"), t`Filter by folder`),
      ],
      privateRoot ? t`This folder is private, so the names of its files are not shown.` : t`Who changed which files, on all devices.`,
    ),
    conflictsArea,
    container,
  );
  const folder = privateRoot ? privateStorePath(privateRoot) : path;
  await followTimeline(container, folder, (page, loadEarlier) => activityView(page, loadEarlier, privateRoot), { signal, details: true, isHome });
}

/** @param {string} path */
function chooseFolder(path) {
  const picker = folderPicker(path);
  openFormDialog(t`Filter by folder`, [picker.element], t`Show activity`, async () => (location.hash = activityLink(picker.path())));
}

/** @param {import("./timeline-pages.js").TimelinePage} page @param {(event: Event) => unknown} loadEarlier @param {string} [privateRoot] */
function activityView({ entries, next }, loadEarlier, privateRoot) {
  if (!entries.length) return [emptyState("activity", t`No activity yet`, t`Changes to files will appear here.`)];
  /** @type {Map<string, Detail[]>} */
  const days = new Map();
  for (const { details } of entries)
    for (const detail of details) {
      const day = formatDay(detail.ended_at);
      days.set(day, [...(days.get(day) ?? []), detail]);
    }
  return [
    ...[...days].map(([day, rows]) =>
      cardSection(day[0].toUpperCase() + day.slice(1), [], h("ul", { class: "lines activity" }, rows.map((row) => activityRow(row, privateRoot)))),
    ),
    next !== null && h("button", { "data-key": "earlier", onclick: loadEarlier }, t`Show earlier activity`),
  ];
}

/** @param {string} path */
const folderName = (path) => folderTitle(path, displayName(path.slice(1)));
/** Isolates a name, so that right-to-left text in it cannot reorder the sentence. @param {string} name */
const isolate = (name) => `\u2068${name}\u2069`;

/** @param {Detail} detail @param {string} [privateRoot] */
function activityRow(detail, privateRoot) {
  const { person, device } = describeAuthor(detail);
  const [first] = detail.files;
  const isSingle = detail.count === 1 && !privateRoot;
  const folder = privateRoot ?? detail.folder;
  const key = `${detail.ended_at} ${detail.action} ${first.path}`;
  const sentence = describeAction(isolate(person), privateRoot ? { ...detail, folder, renamed_to: folder } : detail, isSingle ? first : null);
  const target = isSingle ? first.current_path && filePreviewLink(first.current_path) : detail.action !== "deleted" && `#/files${encodePath(privateRoot ?? detail.renamed_to ?? folder)}`;
  const historyLink = isSingle ? fileHistoryLink(first.current_path ?? first.path) : timelineLink(folder);
  return listItem(
    h("span", { class: `mark ${detail.action}` }, icon(ACTION_ICONS[detail.action] ?? "file")),
    rowBody(
      h(target ? "a" : "div", { href: target || null, "data-key": key }, strongText(sentence)),
      smallText(relativeTime(detail.ended_at), !!device && [" · ", isolatedText(device)], detail.is_damage && [" ", statusTag("bad", t`Possible damage`)]),
      !isSingle && !privateRoot && fileList(detail, key),
    ),
    !privateRoot &&
      h(
        "a",
        { class: "button quiet", href: historyLink, "data-key": `history ${key}`, "aria-label": t`Versions of ${isSingle ? fileName(first.path) : folderName(folder)}` },
        icon("history"),
        h("span", null, t`Versions`),
      ),
  );
}

/** Lists the last files of a burst. A file that is gone links to its history. @param {Detail} detail @param {string} key */
function fileList({ files, count }, key) {
  const link = (/** @type {TimelineFile} */ { path, renamed_to: to, current_path: current }) =>
    h(
      "a",
      { class: "tag clip", dir: "auto", href: current ? filePreviewLink(current) : fileHistoryLink(path), "data-key": `${key} ${path}` },
      to && baseName(to) !== baseName(path) ? `${isolate(fileName(path))} → ${isolate(fileName(to))}` : fileName(path),
    );
  return h("div", { class: "names" }, files.map(link), count > files.length && smallText(t`and ${formatNumber(count - files.length)} more`));
}

/** Anyone may hold a key of root, so such a key is named by its label. @param {Detail} detail */
function describeAuthor({ author }) {
  if (!author) return { person: t`Someone`, device: null };
  const { username, label, key_id: id, is_link: isLink } = author;
  if (isLink) return { person: t`A visitor`, device: label ? t`through the link “${label}”` : t`through a public link` };
  if (!username) return { person: label ?? t`Someone`, device: t`removed device ${id.slice(0, 8)}` };
  return username === "root" ? { person: label || username, device: null } : { person: username, device: label };
}

/** @param {string} who @param {Detail} detail @param {TimelineFile | null} file the only file, if its name is shown */
function describeAction(who, { action, author, count, folder, renamed_to: toFolder }, file) {
  const what = file ? isolate(fileName(file.path)) : formatCount(count, "file");
  const where = isolate(folderName(folder));
  if (action === "added") return t`${who} added ${what} in ${where}`;
  if (action === "deleted") return t`${who} deleted ${what} from ${where}`;
  if (action === "restored") return author ? t`${who} restored ${what} in ${where}` : t`Restored ${what} in ${where}`;
  if (action === "merged") return author ? t`${who} merged edits to ${what} in ${where}` : t`Edits to ${what} in ${where} were merged automatically`;
  if (action !== "renamed") return t`${who} changed ${what} in ${where}`;
  const destination = file?.renamed_to ? parentPath(file.renamed_to) : toFolder;
  if (destination === null) return t`${who} moved ${what} out of ${where}`;
  const newName = file?.renamed_to && baseName(file.renamed_to) !== baseName(file.path) ? isolate(fileName(file.renamed_to)) : null;
  if (destination === folder) return newName ? t`${who} renamed ${what} to ${newName} in ${where}` : t`${who} renamed or moved ${what} in ${where}`;
  const to = isolate(folderName(destination));
  return newName ? t`${who} moved ${what} from ${where} to ${to} as ${newName}` : t`${who} moved ${what} from ${where} to ${to}`;
}
