/** Searches existing and deleted files by part of their name, and lists their versions near a date. */
import { folderPicker } from "../files/folder-picker.js";
import { fileName } from "../files/names.js";
import { folderTitle } from "../files/places.js";
import { getJson } from "../parts/api.js";
import { cardSection, emptyState, pageHeading, relativeTime } from "../parts/components.js";
import { formField, openFormDialog, trimmedField } from "../parts/dialogs.js";
import { clippedDetail, clippedName, flexRow, h, isolatedText, linkButton, listItem, plainButton, replaceContent, rowBody, smallText, softParagraph } from "../parts/dom.js";
import { coalesceCalls, subscribeToEvents } from "../parts/events.js";
import { baseName, formatCount, formatDate, formatSize, parentPath } from "../parts/formatting.js";
import { icon, iconNameForEntry } from "../parts/icons.js";
import { busyButton, showError } from "../parts/notices.js";
import { t } from "../parts/translation.js";
import { describeVersionStatus } from "./file.js";
import { fileHistoryLink, pointInTimeLink, timelineLink } from "./links.js";
import { canRestoreTo, canRestoreVersion, restoreVersion } from "./restore-version.js";
import { fetchFileHistory } from "./versions.js";

/** @typedef {import("../api-types.js").Entry} Entry @typedef {import("./versions.js").FileVersion} FileVersion */
/** @typedef {{path: string, entry_type: number, deleted_at: number}} DeletedEntry */

const DAY_MS = 86_400_000;
const MAX_RESULTS = 20;
const MAX_VERSIONS_PER_FILE = 3;
const NO_RESULTS_HINT = t`Try a shorter part of the name, or browse the history of the folder that contained the file.`;

/** @param {HTMLElement} main @param {URLSearchParams} query @param {AbortSignal} signal */
export async function showLostFileSearch(main, query, signal) {
  const [name, day] = [query.get("name") ?? "", query.get("day") ?? ""];
  const submit = (/** @type {SubmitEvent} */ event) => {
    event.preventDefault();
    const formData = new FormData(/** @type {HTMLFormElement} */ (event.currentTarget));
    const parameters = new URLSearchParams({ name: trimmedField(formData, "name"), day: String(formData.get("day")) });
    location.hash = `#/history?${parameters}`;
  };
  const today = new Date().toLocaleDateString("sv"); // in the date input's format
  const plain = { autocomplete: "off", spellcheck: "false" };
  const container = h("div");
  replaceContent(
    main,
    pageHeading(
      t`Find a lost file`,
      [plainButton(chooseFolder, icon("files"), t`Restore a folder`)],
      t`Deleted files and previous versions are kept for a limited time.`,
    ),
    h(
      "form",
      { class: "card asked", onsubmit: submit, role: "search" },
      formField(t`File name or part of it`, h("input", { name: "name", required: true, value: name, ...plain })),
      formField(t`Date (optional)`, h("input", { name: "day", type: "date", value: day, max: today })),
      h("button", { class: "primary", type: "submit" }, icon("search"), t`Search`),
    ),
    container,
  );
  if (!name) return;
  const dayStart = day ? new Date(`${day}T00:00`).getTime() : NaN;
  /** @type {Set<string>} */
  let shown = new Set();
  const draw = async () => {
    /** @type {[{items: DeletedEntry[], total: number}, {items: Entry[], next: string | null}]} */
    const [deleted, existing] = await Promise.all([
      getJson(`/files/deleted?${new URLSearchParams({ path: "/", name, skip_moved: "true", limit: String(MAX_RESULTS) })}`, signal),
      getJson(`/files?${new URLSearchParams({ name, after: "", limit: String(MAX_RESULTS) })}`, signal),
    ]);
    const all = [...deleted.items, ...existing.items];
    shown = new Set(all.map(({ path }) => path));
    const rows = await Promise.all(all.map((entry) => resultRow(entry, dayStart, signal)));
    const group = (/** @type {string} */ title, /** @type {HTMLElement[]} */ found, /** @type {boolean} */ hasMore) =>
      found.length > 0 &&
      cardSection(
        title,
        [],
        h("ul", { class: "lines missing" }, found),
        hasMore && softParagraph(t`There are more results. Enter more of the name to narrow the search.`),
      );
    replaceContent(
      container,
      h("p", { class: "unseen", role: "status" }, formatCount(all.length, "match", "matches")),
      group(t`Deleted`, rows.slice(0, deleted.items.length), deleted.total > MAX_RESULTS),
      group(t`Existing files`, rows.slice(deleted.items.length), !!existing.next),
      !all.length && emptyState("search", t`No results for “${name}”`, NO_RESULTS_HINT),
    );
  };
  const scheduleRefresh = coalesceCalls(500, () => draw().catch(showError));
  subscribeToEvents(signal, ({ payload }) => payload.entries?.some((/** @type {Entry} */ { path }) => shown.has(path)) && scheduleRefresh());
  await draw();
}

function chooseFolder() {
  const picker = folderPicker("/");
  openFormDialog(t`Select a folder`, [picker.element], t`Show history`, async () => {
    location.hash = timelineLink(picker.path());
  });
}

/** @param {DeletedEntry | Entry} entry @param {number} day the timestamp at which the day starts, or NaN for any day @param {AbortSignal} signal */
async function resultRow(entry, day, signal) {
  const { path, entry_type: type } = entry;
  const end = "deleted_at" in entry ? entry.deleted_at : Infinity;
  // The item was last complete just before its deletion.
  const at = Math.min(day ? day + DAY_MS - 1 : Infinity, end - 1, Date.now() - 1);
  const isFolder = type === 3;
  const content = isFolder
    ? linkButton(pointInTimeLink(path, at), t`As it was ${formatDate(at)}`)
    : await versionsNearDay(entry, day, signal);
  return listItem(
    icon(iconNameForEntry({ entry_type: type, content_type: "content_type" in entry ? entry.content_type : null })),
    rowBody(
      h(
        "a",
        { href: isFolder ? pointInTimeLink(path, at) : fileHistoryLink(path) },
        clippedName(fileName(path)),
      ),
      clippedDetail(isolatedText(folderTitle(parentPath(path))), end < Infinity && [t` · deleted `, relativeTime(end)]),
      content,
    ),
  );
}

/**
 * Lists a file's versions that existed on a day, or were closest to it.
 *
 * @param {DeletedEntry | Entry} entry @param {number} day @param {AbortSignal} signal
 */
async function versionsNearDay(entry, day, signal) {
  const { path } = entry;
  const { current: now, previousVersions } = await fetchFileHistory(path, signal);
  const all = now ? [now, ...previousVersions] : previousVersions;
  const distance = (/** @type {FileVersion} */ { writtenAt, until }) => (day ? Math.max(0, writtenAt - (day + DAY_MS), day - until) : 0);
  const near = [...all].sort((a, b) => distance(a) - distance(b)).slice(0, MAX_VERSIONS_PER_FILE);
  const canWrite = previousVersions.length > 0 && (await canRestoreTo(path, !!now, signal));
  const rows = all.filter((old) => near.includes(old)).map((old) => versionRow(path, old, canWrite));
  const rest = all.length - rows.length;
  return h(
    "ul",
    { class: "near" },
    rows,
    rest > 0 && listItem(h("a", { href: fileHistoryLink(path) }, `${formatCount(rest, "more version")}`)),
  );
}

/** @param {string} path @param {FileVersion} old @param {boolean} canWrite */
function versionRow(path, old, canWrite) {
  const versionLabel = `${baseName(path)}, ${formatDate(old.writtenAt)}`;
  return listItem(
    h(
      "span",
      { class: "grow" },
      relativeTime(old.writtenAt),
      smallText(`${formatSize(old.size)} · `, old.end === "now" ? t`current version` : describeVersionStatus(old)),
    ),
    flexRow(
      h("a", { class: "button quiet", href: fileHistoryLink(path, old.version), "aria-label": t`View ${versionLabel}` }, t`View`),
      canWrite &&
        canRestoreVersion(old) &&
        busyButton(() => restoreVersion(path, old), { "aria-label": t`Restore ${versionLabel}` }, t`Restore`),
    ),
  );
}
