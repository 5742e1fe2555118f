/** A file's version history, comparing the selected version with the current one. */
import { fileName } from "../files/names.js";
import { folderHref, folderTitle } from "../files/places.js";
import { ApiError, nullIfNotFound } from "../parts/api.js";
import { conflictHint, emptyState, pageHeading, relativeTime } from "../parts/components.js";
import { flexRow, h, isolatedText, lineList, linkButton, listNote, replaceContent, smallText, softParagraph, stack, strongText, subheading } from "../parts/dom.js";
import { coalesceCalls, subscribeToEvents } from "../parts/events.js";
import { baseName, formatCount, formatDate, formatList, formatSize, formatTimeInSentence, parentPath } from "../parts/formatting.js";
import { icon } from "../parts/icons.js";
import { capitalize } from "../parts/nodes.js";
import { busyButton, showError } from "../parts/notices.js";
import { t } from "../parts/translation.js";
import { compareWithCurrent, versionContentUrl } from "./comparison.js";
import { fileHistoryLink } from "./links.js";
import { canRestoreTo, canRestoreVersion, restoreVersion } from "./restore-version.js";
import { fetchFileHistory } from "./versions.js";

/** @typedef {import("./versions.js").FileVersion} FileVersion @typedef {import("../parts/dom.js").Child} Child */

/** The scroll position, restored when another version is opened. @type {{path: string, top: number}} */
let savedScroll = { path: "", top: 0 };

/** @param {HTMLElement} main @param {string} path @param {string | null} selected the id of the selected version @param {AbortSignal} signal */
export async function showFileHistory(main, path, selected, signal) {
  const draw = async () => {
    const fileHistory = await fetchFileHistory(path, signal).catch(nullIfNotFound);
    const back = linkButton("#/history", t`New search`);
    if (!fileHistory) return replaceContent(main, emptyState("history", t`No history found`, t`No file is known at ${path}.`, back));
    const { current, previousVersions, isTruncated } = fileHistory;
    const all = current ? [current, ...previousVersions] : previousVersions;
    const shown = all.find(({ version }) => version === selected) ?? previousVersions[0] ?? current;
    const canWrite = await canRestoreTo(path, !!current, signal);
    const body = await comparisonView(path, shown, current === shown ? null : current, canWrite, signal);
    const versions = h(
      "section",
      { class: "card list", "aria-label": t`Versions` },
      lineList(
        all.map((fileVersion, at) => versionRow(path, fileVersion, all[at + 1], fileVersion === shown)),
        isTruncated && listNote(t`Only the latest ${previousVersions.length} are listed.`),
      ),
    );
    versions.onscroll = () => (savedScroll = { path, top: versions.scrollTop });
    const conflictLink =
      fileHistory.isInConflict &&
      conflictHint(path);
    replaceContent(main, historyHeading(path, fileHistory), conflictLink, h("div", { class: `chooser${selected ? " one" : ""}` }, versions, body));
    if (savedScroll.path === path) versions.scrollTop = savedScroll.top;
  };
  const scheduleRefresh = coalesceCalls(200, () => draw().catch(showError));
  subscribeToEvents(signal, ({ type, payload }) => {
    const affectsFile = payload.entries?.some((/** @type {{path: string}} */ entry) => entry.path === path);
    if (affectsFile || /^(versions_|reset)/.test(type)) scheduleRefresh();
  });
  await draw();
}

/** @param {string} path @param {import("./versions.js").FileHistory} past */
function historyHeading(path, { current, previousVersions }) {
  const folder = parentPath(path);
  const folderLink = folderHref(folder);
  const many = previousVersions.length ? formatCount(previousVersions.length, "previous version") : t`No previous versions`;
  return pageHeading(
    fileName(path),
    [current && linkButton(`${folderLink}?show=${encodeURIComponent(baseName(path))}`, icon("file"), t`Open`)],
    h("span", null, h("a", { href: folderLink }, isolatedText(folderTitle(folder))), ` · ${many}`),
  );
}

/** Describes what happened to a version, and who did it. @param {FileVersion} old @returns {Child[]} */
export function describeVersionStatus({ end, isMerged, writtenAt, until, author: by, snapshots }) {
  const kept = snapshots.length > 0 && t`in ${formatList(snapshots.map((name) => `“${name}”`))}`;
  /** @type {Child[][]} */
  const parts = [
    end === "now" ? [isMerged && t`merged `, relativeTime(writtenAt)] : [],
    end === "deleted" || !by ? [] : [by],
    end === "replaced" ? [t`replaced `, relativeTime(until)] : [],
    end === "deleted" ? [t`deleted `, relativeTime(until), by && t` by ${by}`] : [],
    end === "given up" ? [isMerged ? t`merged ` : t`discarded in a conflict `, relativeTime(until)] : [],
    end === "in conflict" ? [t`in conflict with the current version`] : [],
    kept ? [kept] : [],
  ];
  return parts.filter((part) => part.length).flatMap((part, at) => (at ? [" · ", ...part] : part));
}

/** @param {string} path @param {FileVersion} fileVersion @param {FileVersion | undefined} older @param {boolean} isShown */
function versionRow(path, fileVersion, older, isShown) {
  const more = older ? fileVersion.size - older.size : 0;
  return h(
    "li",
    { class: isShown ? "shown" : null },
    h(
      "a",
      {
        class: "grow", href: fileHistoryLink(path, fileVersion.version), "data-key": fileVersion.version,
        "aria-current": isShown ? "true" : null,
      },
      strongText(fileVersion.end === "now" ? t`Current` : relativeTime(fileVersion.writtenAt)),
      smallText(describeVersionStatus(fileVersion)),
    ),
    h(
      "span",
      { class: "sizes" },
      smallText(formatSize(fileVersion.size)),
      older && smallText(more ? `${more > 0 ? "+" : "−"}${formatSize(Math.abs(more))}` : t`same size`),
    ),
  );
}

/** @param {string} path @param {FileVersion | null} shown @param {FileVersion | null} current the version to compare with @param {boolean} canWrite @param {AbortSignal} signal */
async function comparisonView(path, shown, current, canWrite, signal) {
  if (!shown) return h("article", { class: "card comparison" }, softParagraph(t`This version's content is no longer stored.`));
  const contents = await compareWithCurrent(path, shown, current, signal).catch((error) => {
    if (error instanceof ApiError) return [h("p", { class: "refused" }, error.message)];
    throw error;
  });
  const heading = current
    ? t`Changes since ${formatDate(shown.writtenAt)}`
    : shown.end === "now"
      ? t`Current version`
      : t`As it was ${formatTimeInSentence(shown.writtenAt)}`;
  return h(
    "article",
    { class: "card comparison", "aria-label": t`Differences` },
    h(
      "header",
      { class: "conflict-head" },
      h(
        "a",
        { class: "button quiet only-icon to-list", href: fileHistoryLink(path), "aria-label": t`Back to versions` },
        icon("back"),
      ),
      h(
        "div",
        null,
        h("h2", null, heading),
        h("p", { class: "soft to-list" }, isolatedText(fileName(path))),
      ),
    ),
    stack(
      h("div", { class: current ? "beside" : null }, versionCard(path, shown, current ? "left" : "", canWrite), current && versionCard(path, current, "right", canWrite)),
      contents,
    ),
  );
}

/** @param {string} path @param {FileVersion} fileVersion @param {"left" | "right" | ""} side @param {boolean} canWrite */
function versionCard(path, fileVersion, side, canWrite) {
  const title = fileVersion.end === "now" ? t`Current` : capitalize(formatDate(fileVersion.writtenAt));
  const by = fileVersion.end === "deleted" ? "" : fileVersion.author;
  return h(
    "section",
    { class: `version ${side}`, "aria-label": t`Version: ${title}` },
    h("div", null, subheading(title), softParagraph(formatSize(fileVersion.size), by && ` · ${by}`)),
    flexRow(
      h(
        "a",
        {
          class: "button quiet only-icon", href: versionContentUrl(path, fileVersion), download: baseName(path), title: t`Download`,
          "aria-label": t`Download: ${title}`,
        },
        icon("download"),
      ),
      canWrite &&
        canRestoreVersion(fileVersion) &&
        busyButton(() => restoreVersion(path, fileVersion), { class: "primary", "data-key": "back" }, icon("undo"), t`Restore`),
    ),
  );
}
