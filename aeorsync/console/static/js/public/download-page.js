/** Shows a shared folder or file. */
import { areMostlyAlbums } from "../files/folder-summaries.js";
import { hiddenFilesSwitch, isDotFile, showsHiddenFiles } from "../files/hidden.js";
import { compareNames, displayName, fileIcon } from "../files/names.js";
import { previewFile } from "../files/preview.js";
import { isAbortError } from "../parts/api.js";
import { clippedName, h, lineList, listItem, replaceContent, smallText, softParagraph } from "../parts/dom.js";
import { formatCount, formatDate, formatSize } from "../parts/formatting.js";
import { icon, iconButton } from "../parts/icons.js";
import { busyButton, withBusyButton } from "../parts/notices.js";
import { t } from "../parts/translation.js";
import { layoutSwitch, prefersGrid } from "../photos/layout.js";
import { DOWNLOAD_COUNTED_EVENT, downloadsLeft, fetchRemainingEntries, fetchSharedListing, sharedItemUrl, startDownload } from "./link.js";
import { sharedPhotoGrid, summarizeSharedFolder } from "./photo-grid.js";

/** @typedef {import("./link.js").SharedEntry} SharedEntry @typedef {import("./link.js").SharedListing} SharedListing @typedef {import("../parts/dom.js").Child} Child */

const FOLDER_ENTRY_TYPE = 3;
/** Rows rendered at a time. More are added as the user scrolls near the end. */
const ROWS_PER_RENDER = 500;
/** The number of entries at which the search field appears. */
const SEARCH_FIELD_THRESHOLD = 30;

/** @param {SharedListing} listing @param {string[]} names the path segments @param {AbortSignal} signal @returns {Promise<Child[]>} */
export const sharedItemPage = async (listing, names, signal) =>
  listing.entry_type === FOLDER_ENTRY_TYPE ? folderView(listing, names, signal) : fileView(listing, names, signal);

/** @param {SharedEntry} item */
const isListed = (item) => showsHiddenFiles || !isDotFile(item);

/** @param {SharedEntry[]} items */
const sortEntries = (items) =>
  [...items].sort((a, b) => b.entry_type - a.entry_type || compareNames(a.name, b.name) || (a.name < b.name ? -1 : 1));

/** @param {SharedListing} listing @param {string[]} names @param {AbortSignal} signal @returns {Promise<Child[]>} */
async function folderView(listing, names, signal) {
  const hasAlbums = listing.has_previews && (await areMostlyAlbums(listing.items.filter(isListed), ({ name }) => summarizeSharedFolder([...names, name])));
  signal.throwIfAborted();
  let items = sortEntries(listing.items);
  let found = items;
  const rows = lineList();
  const card = h("div", { class: "card" }, rows);
  // A thumbnail is a preview, so a link with a download limit has only the list.
  let isGrid = listing.has_previews && prefersGrid(sharedItemUrl(names), items.filter(isListed), hasAlbums);
  const grid = sharedPhotoGrid(names, signal);
  const [content, layoutCell] = [h("div"), h("span")];
  const setLayout = (/** @type {boolean} */ showsGrid) => {
    isGrid = showsGrid;
    content.replaceChildren(isGrid ? grid.view : card);
    if (listing.has_previews && items.length) replaceContent(layoutCell, layoutSwitch(sharedItemUrl(names), isGrid, setLayout));
    draw();
  };
  const hiddenSwitch = hiddenFilesSwitch(() => draw());
  const summary = h("span");
  const end = h("p", { class: "soft", role: "status" });
  const searchInput = h("input", { type: "search", "aria-label": t`Search by name`, placeholder: t`Search by name`, autocomplete: "off" });
  const appendRows = (count = ROWS_PER_RENDER) => rows.append(...found.slice(rows.childElementCount, rows.childElementCount + count).map((item) => entryRow(item, names)));
  const updateSummary = () => (summary.textContent = listing.next ? t`${formatCount(listing.items.length, "item")} so far…` : describeTotals(items));
  const draw = (count = ROWS_PER_RENDER) => {
    const text = searchInput.value.trim().toLowerCase();
    found = items.filter((item) => isListed(item) && item.name.toLowerCase().includes(text));
    hiddenSwitch.hidden = !items.some(isDotFile);
    rows.replaceChildren();
    if (isGrid) grid.show(found);
    else appendRows(count);
    end.textContent = found.length || !text ? "" : listing.next ? t`Loading…` : t`No matching names.`;
    updateSummary();
  };
  setLayout(isGrid);
  searchInput.oninput = () => draw();
  const watch = new IntersectionObserver((seen) => !isGrid && seen.some((one) => one.isIntersecting) && appendRows(), { rootMargin: "2000px" });
  watch.observe(end);
  signal.addEventListener("abort", () => watch.disconnect());
  // Reorder the rows only once, after all entries have loaded.
  const finish = async () => {
    await fetchRemainingEntries(listing, names, signal, updateSummary);
    items = sortEntries(listing.items);
    draw(Math.max(ROWS_PER_RENDER, rows.childElementCount));
  };
  if (listing.next) finish().catch((error) => isAbortError(error) || (summary.textContent = t`The list is incomplete. Reload the page.`));
  return [
    pageHeader(names, listing, summary, items.length ? t`Download all` : "", layoutCell),
    downloadLimitNotice(true, signal),
    hiddenSwitch,
    items.length > SEARCH_FIELD_THRESHOLD && h("div", { class: "field" }, searchInput),
    items.length ? content : softParagraph(t`This folder is empty.`),
    end,
  ];
}

/** States how many downloads are left, if the link has a limit. @param {boolean} isFolderLink @param {AbortSignal} signal */
function downloadLimitNotice(isFolderLink, signal) {
  if (downloadsLeft === null) return null;
  const text = h("span");
  const update = () => {
    const advice = isFolderLink ? t` Each file that you download uses one. “Download all” uses only one for the whole folder.` : "";
    text.textContent = downloadsLeft ? t`This link has ${formatCount(downloadsLeft, "download")} left.${advice}` : t`This link has no downloads left. Downloads that have started will finish.`;
  };
  update();
  addEventListener(DOWNLOAD_COUNTED_EVENT, update, { signal });
  return h("p", { class: "hint", role: "status" }, icon("alert"), text);
}

/** Summarizes a folder, such as "8 files, 212 MB", as far as the node has counted. @param {SharedEntry[]} items */
function describeTotals(items) {
  const isComplete = items.every((item) => item.entry_type !== FOLDER_ENTRY_TYPE || item.files !== null);
  const files = items.reduce((sum, item) => sum + (item.entry_type === FOLDER_ENTRY_TYPE ? (item.files ?? 0) : 1), 0);
  const bytes = items.reduce((sum, item) => sum + (item.size ?? 0), 0);
  return isComplete ? `${formatCount(files, "file")}, ${formatSize(bytes)}` : formatCount(items.length, "item");
}

/** @param {SharedEntry} item @param {string[]} names the path segments */
function entryRow(item, names) {
  const { name, files, size: bytes } = item;
  const isFolder = item.entry_type === FOLDER_ENTRY_TYPE;
  const path = [...names, name];
  return listItem(
    fileIcon(item),
    h(
      "a",
      { class: "grow", href: sharedItemUrl(path), "data-inside": true },
      clippedName(displayName(name)),
      isFolder && files !== null && smallText(formatCount(files, "file")),
    ),
    !isFolder && h("span", { class: "size" }, formatSize(bytes)),
    iconButton("download", t`Download ${displayName(name)}`, withBusyButton(() => startDownload(path))),
  );
}

/** @param {SharedListing} listing @param {string[]} names @param {AbortSignal} signal @returns {Promise<Child[]>} */
async function fileView(listing, names, signal) {
  const [item] = listing.items;
  const type = item.content_type ?? "";
  const url = `${sharedItemUrl(names)}?preview=1`;
  const preview = listing.has_previews && (await previewFile({ url, name: item.name, type, size: item.size ?? 0 }, signal));
  const summary = [formatSize(item.size), item.mtime ? formatDate(item.mtime) : ""].filter(Boolean).join(", ");
  return [
    pageHeader(names, listing, summary, t`Download`),
    downloadLimitNotice(names.length > 0, signal),
    preview ? h("figure", { class: "preview" }, preview) : softParagraph(t`No preview is available, but you can download the file.`),
    names.length > 0 && asyncPlaceholder(siblingNavigation(names, signal)),
  ];
}

/**
 * A placeholder for pending content, so a file is shown without waiting for its large folder to load.
 *
 * @param {Promise<HTMLElement>} pending
 */
function asyncPlaceholder(pending) {
  const gap = h("div");
  pending.then((part) => gap.append(part), () => {});
  return gap;
}

/** Builds the links to the previous and next files. @param {string[]} names @param {AbortSignal} signal */
async function siblingNavigation(names, signal) {
  const parentSegments = names.slice(0, -1);
  const listing = await fetchSharedListing(parentSegments);
  await fetchRemainingEntries(listing, parentSegments, signal);
  const files = sortEntries(listing.items).filter((item) => item.entry_type !== FOLDER_ENTRY_TYPE && isListed(item));
  const at = files.findIndex((one) => one.name === names.at(-1));
  const siblingLink = (/** @type {SharedEntry | undefined} */ one, /** @type {"back" | "next"} */ side) => {
    if (!one) return h("span");
    const text = h("span", { class: "clip", dir: "auto" }, displayName(one.name));
    const parts = side === "back" ? [icon("back"), text] : [text, icon("next")];
    return h("a", { class: "button quiet", href: sharedItemUrl([...parentSegments, one.name]), "data-inside": true }, parts);
  };
  return h("nav", { class: "row turn", "aria-label": t`Other files` }, siblingLink(files[at - 1], "back"), siblingLink(files[at + 1], "next"));
}

/** @param {string[]} names @param {SharedListing} listing @param {Child} summary @param {string} buttonLabel empty for no button @param {Child} [layoutCell] */
function pageHeader(names, { title, sender }, summary, buttonLabel, layoutCell) {
  const parentSegments = names.slice(0, -1);
  const back = h("a", { class: "way-back", href: sharedItemUrl(parentSegments), "data-inside": true }, icon("back"), displayName(parentSegments.at(-1) ?? t`All files`));
  const button = busyButton(() => startDownload(names), { class: "primary" }, icon("download"), buttonLabel);
  const byline = sender && softParagraph(t`Shared by ${sender}`);
  return h(
    "div",
    { class: "page-head" },
    h("div", null, names.length > 0 && back, h("h1", { dir: "auto", tabindex: -1 }, displayName(names.at(-1) ?? title)), byline, softParagraph(summary)),
    layoutCell,
    buttonLabel && button,
  );
}
