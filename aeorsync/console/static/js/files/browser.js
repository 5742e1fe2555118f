/** Shows a folder or search results, and handles selection and actions. */
import { fileHistoryLink, timelineLink } from "../history/links.js";
import { canWriteSomewhere, isNodeWritable } from "../parts/allowed-actions.js";
import { emptyState } from "../parts/components.js";
import { checkboxInput, h, linkButton, repeatWhileVisible, replaceContent, smallText } from "../parts/dom.js";
import { subscribeToEvents } from "../parts/events.js";
import { parentPath } from "../parts/formatting.js";
import { dangerMenuItem, menuItem } from "../parts/menus.js";
import { busyButton, showError } from "../parts/notices.js";
import { t } from "../parts/translation.js";
import { layoutMenuItem, layoutSwitch, prefersGrid } from "../photos/layout.js";
import { openImageViewer } from "../photos/viewer.js";
import { currentSession, isAdministrator } from "../session.js";
import { copyConsoleLink, deleteEntries, downloadEntries, hasPermission, openCopyDialog, openMoveDialog, openRenameDialog, restoreFromSnapshot, shareMenuItem } from "./actions.js";
import { fetchEntry } from "./details.js";
import { openUploadPicker, startRowDrag } from "./drag-and-drop.js";
import { entryPhoto, isViewableImage } from "./entry-photos.js";
import { showsHiddenFiles } from "./hidden.js";
import { Listing } from "./listing.js";
import { ownFolder, placeOf, shortFolderTitle } from "./places.js";
import { enableFullListPrinting } from "./printing.js";
import { isPrivateMarker, privateFolderPlaceholder, privateStorePath } from "./private.js";
import { columnHeaders, fileRow, fileTile } from "./row.js";
import { FileSelection } from "./selection.js";
import { isShared, watchSharing } from "./shared-marks.js";
import { findSharedPhotos } from "./start-page.js";
import { breadcrumbs, bulkMenuItems, renderToolbar, upLink } from "./toolbar.js";
import { openTrashDialog } from "./trash.js";
import { virtualList } from "./virtual-list.js";

/** @typedef {import("../api-types.js").Entry} Entry @typedef {import("../parts/menus.js").MenuItem} MenuItem */
/**
 * @typedef {object} BrowserLocation
 * @property {string} path
 * @property {string | null} snapshot
 * @property {string} searchQuery empty when browsing a folder
 * @property {boolean} canAdd whether the user can add files to the folder
 * @property {MenuItem} hiddenFilesItem
 * @property {string | null} shown the path of the file in the details panel
 * @property {(to: string, more?: Record<string, string | null>) => string} link
 */

/** The sort order last selected in this browser. */
const [savedSort, savedDirection] = (localStorage.getItem("order") ?? "").split(" ");
/** @type {import("./listing.js").SortOrder} */
const sortOrder = { sort: savedSort === "mtime" || savedSort === "size" ? savedSort : "name", order: savedDirection === "desc" ? savedDirection : "asc" };
/**
 * Saved list positions, restored when the user navigates back.
 *
 * @type {Map<string, {listing: Listing, spot: import("./virtual-list.js").ListPosition}>}
 */
const visitedListings = new Map();
const MAX_VISITED_LISTINGS = 10;
/** My files links to the shared photos while it has at most this many entries. */
const MAX_ENTRIES_WITH_PHOTOS_LINK = 10;
/** Whether to refocus the previous row, after keyboard navigation or closing a preview. */
let shouldRestoreFocus = false;

/** @param {HTMLElement} bar @param {HTMLElement} container @param {BrowserLocation} current @param {AbortSignal} signal */
export function showFileBrowser(bar, container, current, signal) {
  const { path, snapshot, searchQuery, canAdd, link } = current;
  const { listing, spot } = getOrCreateListing(current, () => onLoaded(), signal);
  const hrefOf = (/** @type {Entry} */ entry) =>
    entry.entry_type === 3 ? link(entry.path) : link(path, { show: searchQuery ? entry.path : entry.name, find: searchQuery });
  const open = (/** @type {Entry} */ entry) => (location.hash = hrefOf(entry));

  const selection = new FileSelection(listing, () => update());
  const { clear } = selection;

  /** Keep the focus on a renamed file at its new position. @param {string} path */
  const refocusAfterRename = (path) => listing.load().then(() => rows.focusPath(path), showError);

  const menuItems = (/** @type {Entry} */ entry) => {
    // The listed row also carries the permissions of a limited key.
    const known = listing.loadedEntries().find(({ path: other }) => other === entry.path) ?? entry;
    return entryMenuItems(known, snapshot, () => open(known), link);
  };
  const affectedEntries = (/** @type {Entry} */ entry) => (selection.has(entry) ? selection.entries : [entry]);
  const selectionMenuItems = (/** @type {Entry} */ entry) =>
    selection.has(entry) && selection.size > 1 && !selection.isBusy ? bulkMenuItems(selection, snapshot) : menuItems(entry);
  const drag = (/** @type {Entry} */ entry, /** @type {DragEvent} */ event) =>
    !snapshot && !selection.isBusy && affectedEntries(entry).every((one) => hasPermission(one, "u") && !isPrivateMarker(one)) && startRowDrag(event, affectedEntries(entry));
  /** When the viewer closes, focus the image that was viewed last. @param {Entry} entry */
  const enlarge = (entry) =>
    openImageViewer(entry, {
      photoOf: (one) => entryPhoto(one, snapshot),
      findAdjacent: (one, step) => listing.findAdjacent(one.path, step, isViewableImage),
      download: (one) => downloadEntries([one], snapshot),
      actionsOf: (photo) => menuItems(photo).filter(({ label }) => [t`Share`, t`Delete`].includes(label)),
      onClosed: (last) => {
        if (signal.aborted) return;
        if (!current.shown) rows.focusPath(last.path);
        else if (last.path !== current.shown) open(last);
      },
    });
  /** Undefined until the first entries arrive. Later changes to the folder do not switch the layout. @type {boolean | undefined} */
  let isGrid = searchQuery ? false : undefined;
  const layoutCell = h("span", { class: "layout" });
  const setLayout = (/** @type {boolean} */ showsGrid) => {
    isGrid = showsGrid;
    replaceContent(layoutCell, layoutSwitch(path, isGrid, setLayout));
    rows.setGrid(isGrid);
  };
  const rows = virtualList({
    label: searchQuery ? t`Search results for ${searchQuery}` : t`Files in ${path}`,
    listing,
    spot,
    draw: (entry) =>
      (isGrid ? fileTile : fileRow)(entry, {
        isSelecting: selection.isActive,
        isSelected: !!entry && selection.has(entry),
        isShown: !!entry && current.shown === entry.path,
        withFolder: !!searchQuery,
        href: entry ? hrefOf(entry) : "",
        choose: selection.toggle,
        snapshot, choices: menuItems, selectionMenuItems, enlarge, drag, listing,
      }),
    press: (event, entry) => {
      const targets = () => (selection.size ? selection.entries : [entry]);
      const canDelete = () => !snapshot && !selection.isBusy && targets().every((one) => hasPermission(one, "d"));
      const keyActions = /** @type {Record<string, () => unknown>} */ ({
        Enter: () => (isGrid && isViewableImage(entry) ? enlarge(entry) : open(entry)),
        " ": () => selection.toggle(entry, event.shiftKey),
        Backspace: () => ((shouldRestoreFocus = true), (location.hash = link(parentPath(path)))),
        F2: () => !snapshot && hasPermission(entry, "u") && !isPrivateMarker(entry) && openRenameDialog(entry, refocusAfterRename),
        // Ignore key repeat, which would also delete the rows that move up.
        Delete: () => !event.repeat && canDelete() && (deleteEntries(targets()).catch(showError), clear()),
      });
      const keyAction = keyActions[event.key];
      if (keyAction) keyAction();
      return !!keyAction;
    },
  });
  rows.view.classList.toggle("found", !!searchQuery);
  rows.view.setAttribute("aria-multiselectable", "true");
  /** @param {KeyboardEvent} event */
  const handleSelectAllKey = (event) => {
    const isAll = (event.ctrlKey || event.metaKey) && event.key === "a";
    const isInText = event.target instanceof Element && event.target.closest("[type=search], dialog, .details");
    if (!isAll || isInText) return;
    event.preventDefault();
    selection.selectAll();
  };
  addEventListener("keydown", handleSelectAllKey, { signal });

  const onLoaded = () => {
    const known = new Set(listing.isFullyLoaded ? listing.loadedEntries().map((entry) => entry.path) : []);
    if (listing.isFullyLoaded) selection.deselect(selection.entries.map((entry) => entry.path).filter((one) => !known.has(one)));
    replaceContent(emptyArea, listing.total === 0 && (listing.isMissing && !searchQuery ? folderNotFoundView(current) : emptyListingView(current, listing)));
    const hasFewOwnFiles = path === ownFolder() && !snapshot && !searchQuery && listing.length > 0 && listing.length <= MAX_ENTRIES_WITH_PHOTOS_LINK;
    if (hasFewOwnFiles) emptyArea.append((photosLink ??= sharedPhotosLink(signal)));
    update();
    // A shared file, or the marker file of a private folder, is opened by its path as if it were a folder.
    const previewIfFile = (/** @type {Entry} */ entry) => entry.entry_type !== 3 && !signal.aborted && location.replace(link(parentPath(path), { show: entry.name }));
    if (listing.isMissing && !searchQuery) fetchEntry(path, snapshot, signal).then(previewIfFile, (error) => error.status === 404 || showError(error));
  };
  const update = () => {
    const known = listing.loadedEntries();
    const files = known.filter(({ entry_type: type }) => type !== 3);
    rows.view.classList.toggle("large-thumbnails", 2 * files.filter(isViewableImage).length > files.length);
    rows.view.classList.toggle("albums", 2 * files.length < known.length);
    if (isGrid === undefined && known.length) setLayout(prefersGrid(path, known, listing.hasAlbums));
    renderToolbar(bar, { path, snapshot, searchQuery, selection, listing, canAdd, link, viewMenuItems });
    selectAllBox.checked = selection.size > 0 && selection.size >= listing.length;
    selectAllBox.indeterminate = selection.size > 0 && !selectAllBox.checked;
    selectAllBox.disabled = !listing.length;
    rows.update(true);
  };
  /** Lists what the column headers and the switches offer on a wide screen. @type {import("./toolbar.js").ToolbarState["viewMenuItems"]} */
  const viewMenuItems = (submenu) => {
    const selectItem = menuItem("check", t`Select`, selection.start);
    if (searchQuery) return [selectItem];
    const arrangeItems = [selectItem, layoutMenuItem(path, !!isGrid, setLayout), submenu("sort", t`Sort`, headers.sortMenuItems())];
    return [...(listing.length ? arrangeItems : []), current.hiddenFilesItem];
  };
  /** @type {HTMLElement | undefined} */
  let photosLink;
  const emptyArea = document.createElement("div");
  const toggleAll = () => (selectAllBox.checked ? selection.selectAll() : clear());
  const selectAllBox = checkboxInput({ "aria-label": t`Select all`, onclick: toggleAll });
  const onSortChanged = () => {
    localStorage.setItem("order", `${sortOrder.sort} ${sortOrder.order}`);
    rows.scrollToTop();
    listing.sort().catch(showError);
  };
  const refreshSharing = snapshot ? null : watchSharing(update, signal);
  enableFullListPrinting(container, listing, signal);
  const headers = columnHeaders(selectAllBox, searchQuery ? null : sortOrder, onSortChanged, layoutCell);
  container.replaceChildren(headers.view, rows.view, emptyArea);
  if (listing.length) onLoaded();
  else update();
  const restoreFocus = () => {
    if (!shouldRestoreFocus || current.shown || !listing.length) return;
    shouldRestoreFocus = false;
    rows.focus();
  };
  restoreFocus();

  const load = () => listing.load().then(restoreFocus, showError);
  load();
  // The first search makes the node index all file contents.
  repeatWhileVisible(3000, signal, () => searchQuery && listing.indexedFraction < 1 && load());
  let [timer, last] = [0, -Infinity];
  subscribeToEvents(signal, (nodeEvent) => {
    if (snapshot || !eventAffectsFolder(nodeEvent, searchQuery ? "/" : path)) return;
    listing.summaries.markOutdated((folder) => eventAffectsFolder(nodeEvent, folder));
    if (nodeEvent.type === "entries_deleted") {
      const deletedPaths = nodeEvent.payload.entries.map((/** @type {Entry} */ entry) => entry.path);
      selection.deselect(deletedPaths);
      if (deletedPaths.some(isShared)) refreshSharing?.(); // a link follows a rename
      listing.removeFromResults(new Set(deletedPaths));
    }
    if (timer) return;
    // The node is slow to sort a large folder, so reload it less often during frequent changes.
    const delayMs = last + 4 * listing.slowestPageMs - performance.now();
    timer = setTimeout(
      () => {
        [timer, last] = [0, performance.now()];
        if (!signal.aborted) load();
      },
      Math.max(250, delayMs),
    );
  });
  if (current.shown) shouldRestoreFocus = true;
  return { choices: menuItems, enlarge };
}

/**
 * Shows a placeholder instead of the contents of a private folder's store.
 *
 * @param {HTMLElement} bar @param {HTMLElement} container @param {BrowserLocation} current @param {string} root @param {AbortSignal} signal
 */
export function showPrivateStore(bar, container, current, root, signal) {
  const place = { ...current, path: privateStorePath(root) };
  replaceContent(bar, h("nav", { class: "crumbs", "aria-label": t`Folders` }, upLink(place), breadcrumbs(place)));
  replaceContent(container, privateFolderPlaceholder(root, current.snapshot, signal));
  return { choices: () => [], enlarge: () => {} };
}

/** @param {BrowserLocation} here @param {() => void} onLoaded @param {AbortSignal} signal */
function getOrCreateListing({ path, snapshot, searchQuery }, onLoaded, signal) {
  const key = JSON.stringify([path, snapshot, searchQuery, sortOrder, showsHiddenFiles]);
  const old = visitedListings.get(key);
  const now = old ?? {
    listing: new Listing({ folder: searchQuery ? "/" : path, name: searchQuery, snapshot, isHome: !!searchQuery && !snapshot && placeOf(path) !== "files" }, sortOrder, signal, onLoaded),
    spot: { top: 0, current: 0 },
  };
  now.listing.signal = signal;
  now.listing.summaries.markOutdated(() => true);
  now.listing.onLoaded = onLoaded;
  visitedListings.delete(key);
  visitedListings.set(key, now);
  if (visitedListings.size > MAX_VISITED_LISTINGS) visitedListings.delete([...visitedListings.keys()][0]);
  return now;
}

/** Whether an event affects a folder. @param {import("../parts/events.js").NodeEvent} news @param {string} folder */
function eventAffectsFolder({ type, payload }, folder) {
  if (/^(versions_restored|reset)$/.test(type)) return true;
  if (!/^(entries_|conflicts_)/.test(type)) return false;
  const inside = folder === "/" ? "/" : `${folder}/`;
  return payload.entries.some((/** @type {Entry} */ { path }) => path.startsWith(inside) || inside.startsWith(`${path}/`));
}

/** For a limited key, the node reports forbidden paths as missing. @param {BrowserLocation} here */
const folderNotFoundView = ({ path, snapshot, link }) =>
  (path === "/" && !snapshot && emptyState("files", t`Nothing is shared with you yet`, t`Folders appear here when someone shares them with you.`)) ||
  emptyState(
    "files",
    snapshot ? t`This folder did not exist at that time` : t`Folder not found`,
    isAdministrator() ? t`The folder was deleted or moved, or never existed.` : t`The folder was deleted or moved, or you do not have access to it.`,
    linkButton(link(parentPath(path)), t`Up to ${shortFolderTitle(parentPath(path))}`),
    !snapshot && busyButton(() => openTrashDialog(path), null, t`Trash`),
  );

/** @param {BrowserLocation} here @param {Listing} listing */
const emptyListingView = ({ path, searchQuery, snapshot, canAdd }, { isSearchingContents, indexedFraction: indexed }) =>
  searchQuery
    ? emptyState(
        "search",
        t`No results for “${searchQuery}”`,
        isSearchingContents && indexed < 1
          ? t`File contents are still being indexed. New matches will appear automatically.`
          : t`${isSearchingContents ? t`No file contents match either. ` : ""}You can search all folders by parts of a name, in any order.`,
        !snapshot &&
          linkButton(`#/history?${new URLSearchParams({ name: searchQuery })}`, t`Search deleted files`),
      )
    : emptyFolderView(path, snapshot, canAdd);

/** Builds a link that appears if photos are shared with the person. @param {AbortSignal} signal */
function sharedPhotosLink(signal) {
  const container = h("div");
  findSharedPhotos(signal).then((href) => href && container.append(h("div", { class: "empty brief" }, linkButton(href, t`See the shared photos`))));
  return container;
}

/** @param {string} path @param {string | null} snapshot @param {boolean} canAdd */
function emptyFolderView(path, snapshot, canAdd) {
  const hiddenNote = !showsHiddenFiles && smallText(t`Hidden files are not shown.`);
  if (snapshot) return emptyState("files", t`This folder is empty`, t`This folder was empty at that time.`, hiddenNote);
  if (!canAdd) return emptyState("files", t`This folder is empty`, t`You cannot add files to this folder.`, hiddenNote);
  const canDrop = matchMedia("(hover: hover)").matches;
  const hasShares = path === ownFolder() && !!currentSession().person.shared?.length;
  return emptyState(
    "files",
    t`This folder is empty`,
    canDrop ? t`Drop files or folders anywhere on this page to upload them.` : t`Add photos or other files from this device.`,
    !canDrop && h("button", { class: "primary", onclick: () => openUploadPicker(path, false) }, t`Choose files`),
    hasShares && linkButton("#/shared", t`See what is shared with you`),
    hiddenNote,
  );
}

/** @param {Entry} entry @param {string | null} snapshot @param {() => unknown} open @param {BrowserLocation["link"]} link @returns {MenuItem[]} */
function entryMenuItems(entry, snapshot, open, link) {
  const isFolder = entry.entry_type === 3;
  const isPlain = !snapshot && !isPrivateMarker(entry);
  const details = () => (location.hash = link(parentPath(entry.path), { show: entry.name }));
  /** @type {(MenuItem | false)[]} */
  const menuItems = [
    menuItem("next", t`Open`, open),
    isFolder && menuItem("file", t`Details`, details),
    menuItem("download", t`Download`, () => downloadEntries([entry], snapshot)),
    !!snapshot &&
      isAdministrator() && isNodeWritable() && menuItem("undo", t`Restore`, () => restoreFromSnapshot([entry], snapshot)),
    isPlain && menuItem("history", t`History`, () => (location.hash = isFolder ? timelineLink(entry.path) : fileHistoryLink(entry.path))),
    isPlain && shareMenuItem(entry),
    !snapshot && menuItem("link", t`Copy link`, () => copyConsoleLink(entry)),
    isPlain && hasPermission(entry, "u") && menuItem("file", t`Rename`, () => openRenameDialog(entry)),
    isPlain && hasPermission(entry, "u") && menuItem("files", t`Move`, () => openMoveDialog([entry])),
    isPlain && hasPermission(entry, "r") && canWriteSomewhere() && menuItem("copy", t`Copy`, () => openCopyDialog([entry])),
    !snapshot &&
      hasPermission(entry, "d") && dangerMenuItem("trash", t`Delete`, () => deleteEntries([entry])),
  ];
  return menuItems.filter((choice) => choice !== false);
}
