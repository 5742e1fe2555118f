/** Shows a folder or search results, and handles selection and actions. */
import { empty } from "../parts/bits.js";
import { h, refill, repeat } from "../parts/dom.js";
import { listen } from "../parts/live.js";
import { doing, problem } from "../parts/notices.js";
import { t } from "../parts/texts.js";
import { folderOf, nameOf } from "../parts/words.js";
import { historyLink, timelineLink } from "../history/links.js";
import { who } from "../session.js";
import { copyLink, download, may, moveAway, remove, rename, restoreFrom } from "./actions.js";
import { Chosen } from "./choosing.js";
import { carry } from "./dropping.js";
import { Listing } from "./listing.js";
import { printWhole } from "./printing.js";
import { isSign, isSignAt, privateFolder, storeOf } from "./private.js";
import { share } from "./sharing.js";
import { drawRow, heads } from "./row.js";
import { rowList } from "./rows.js";
import { isPicture } from "./thumbnails.js";
import { choicesOfMany, crumbs, toolbar } from "./toolbar.js";
import { showDeleted } from "./trash.js";
import { showPictures } from "./viewer.js";

/** @typedef {import("../shapes.js").Entry} Entry @typedef {import("../parts/menus.js").Choice} Choice */
/**
 * @typedef {object} Here
 * @property {string} path
 * @property {string | null} snapshot
 * @property {string} found what is looked for
 * @property {string | null} shown the file beside the list
 * @property {(to: string, more?: Record<string, string | null>) => string} link
 */

/** The sort order last selected in this browser. */
const [sort, way] = (localStorage.getItem("order") ?? "").split(" ");
/** @type {import("./listing.js").Order} */
const order = { sort: sort === "mtime" || sort === "size" ? sort : "name", order: way === "desc" ? way : "asc" };
/**
 * Saved list positions, restored when the user navigates back.
 *
 * @type {Map<string, {listing: Listing, spot: import("./rows.js").Spot}>}
 */
const visited = new Map();
const MOST_VISITED = 10;
/** Whether to refocus the previous row, after keyboard navigation or closing a preview. */
let isBack = false;

/** @param {HTMLElement} bar @param {HTMLElement} place @param {Here} here @param {AbortSignal} signal */
export function browse(bar, place, here, signal) {
  const { path, snapshot, found, link } = here;
  const { listing, spot } = visit(here, () => arrived(), signal);
  const hrefOf = (/** @type {Entry} */ entry) =>
    entry.entry_type === 3 ? link(entry.path) : link(path, { show: found ? entry.path : entry.name, find: found });
  const open = (/** @type {Entry} */ entry) => (location.hash = hrefOf(entry));

  const chosen = new Chosen(listing, () => update());
  const { clear } = chosen;

  /** Keep the focus on a renamed file at its new position. @param {string} path */
  const stay = (path) => listing.load().then(() => rows.to(path), problem);

  const choices = (/** @type {Entry} */ entry) => {
    // The listed row also carries the permissions of a limited key.
    const known = listing.known().find(({ path: other }) => other === entry.path) ?? entry;
    return choicesOf(known, snapshot, () => open(known), link);
  };
  const along = (/** @type {Entry} */ entry) => (chosen.has(entry) ? chosen.entries : [entry]);
  const choicesOfAll = (/** @type {Entry} */ entry) =>
    chosen.has(entry) && chosen.size > 1 && !chosen.isBusy ? choicesOfMany(chosen, snapshot) : choices(entry);
  const drag = (/** @type {Entry} */ entry, /** @type {DragEvent} */ event) =>
    !snapshot && !chosen.isBusy && along(entry).every((one) => may(one, "u") && !isSign(one)) && carry(event, along(entry));
  /** When the viewer closes, focus the image that was viewed last. @param {Entry} entry */
  const enlarge = (entry) =>
    showPictures(entry, listing, (last) => {
      if (signal.aborted) return;
      if (!here.shown) rows.to(last.path);
      else if (last.path !== here.shown) open(last);
    });
  const rows = rowList({
    label: found ? t`Search results for ${found}` : t`Files in ${path}`,
    listing,
    spot,
    draw: (entry) =>
      drawRow(entry, {
        isChosen: !!entry && chosen.has(entry),
        isShown: !!entry && here.shown === entry.path,
        withFolder: !!found,
        href: entry ? hrefOf(entry) : "",
        choose: chosen.pick,
        ...{ snapshot, choices, choicesOfAll, enlarge, drag },
      }),
    press: (event, entry) => {
      const some = () => (chosen.size ? chosen.entries : [entry]);
      const mayDelete = () => !snapshot && !chosen.isBusy && some().every((one) => may(one, "d"));
      const acts = /** @type {Record<string, () => unknown>} */ ({
        Enter: () => open(entry),
        " ": () => chosen.pick(entry, event.shiftKey),
        Backspace: () => ((isBack = true), (location.hash = link(folderOf(path)))),
        F2: () => !snapshot && may(entry, "u") && !isSign(entry) && rename(entry, stay),
        // Ignore key repeat, which would also delete the rows that move up.
        Delete: () => !event.repeat && mayDelete() && (remove(some()).catch(problem), clear()),
      });
      const act = acts[event.key];
      if (act) act();
      return !!act;
    },
  });
  rows.view.classList.toggle("found", !!found);
  /** @param {KeyboardEvent} event */
  const pressAll = (event) => {
    const isAll = (event.ctrlKey || event.metaKey) && event.key === "a";
    const isInText = event.target instanceof Element && event.target.closest("[type=search], dialog, .details");
    if (!isAll || isInText) return;
    event.preventDefault();
    chosen.all();
  };
  addEventListener("keydown", pressAll, { signal });

  const arrived = () => {
    const known = new Set(listing.isWhole ? listing.known().map((entry) => entry.path) : []);
    if (listing.isWhole) chosen.drop(chosen.entries.map((entry) => entry.path).filter((one) => !known.has(one)));
    refill(nothing, listing.total === 0 && (listing.isGone && !found ? notHere(here) : nothingIn(here, listing)));
    update();
    // Users of the command line know a private folder by its marker file's path, and open that as a folder.
    const toSign = () => !signal.aborted && location.replace(link(folderOf(path), { show: nameOf(path) }));
    if (listing.isGone && !found) isSignAt(path, snapshot).then((is) => is && toSign(), problem);
  };
  const update = () => {
    const known = listing.known();
    const files = known.filter(({ entry_type: type }) => type !== 3);
    rows.view.classList.toggle("pictures", 2 * files.filter(isPicture).length > files.length);
    const mayAdd = !known.length || known.some((entry) => may(entry, "c"));
    toolbar(bar, { path, snapshot, found, chosen, listing, mayAdd, link });
    everything.checked = chosen.size > 0 && chosen.size >= listing.length;
    everything.indeterminate = chosen.size > 0 && !everything.checked;
    everything.disabled = !listing.length;
    rows.update(true);
  };
  const nothing = document.createElement("div");
  const tickAll = () => (everything.checked ? chosen.all() : clear());
  const everything = h("input", { type: "checkbox", "aria-label": t`Select all`, onclick: tickAll });
  const sorted = () => {
    localStorage.setItem("order", `${order.sort} ${order.order}`);
    rows.top();
    listing.sort().catch(problem);
  };
  printWhole(place, listing, signal);
  place.replaceChildren(heads(everything, found ? null : order, sorted), rows.view, nothing);
  if (listing.length) arrived();
  else update();
  const goBack = () => {
    if (!isBack || here.shown || !listing.length) return;
    isBack = false;
    rows.focus();
  };
  goBack();

  const load = () => listing.load().then(goBack, problem);
  load();
  // The first search makes the node index all file contents.
  repeat(3000, signal, () => found && listing.indexed < 1 && load());
  let [timer, last] = [0, -Infinity];
  listen(signal, (news) => {
    if (snapshot || !concerns(news, found ? "/" : path)) return;
    if (news.type === "entries_deleted") {
      const gone = news.payload.entries.map((/** @type {Entry} */ entry) => entry.path);
      chosen.drop(gone);
      listing.drop(new Set(gone));
    }
    if (timer) return;
    // The node is slow to sort a large folder, so reload it less often during frequent changes.
    const rest = last + 4 * listing.took - performance.now();
    timer = setTimeout(
      () => {
        [timer, last] = [0, performance.now()];
        if (!signal.aborted) load();
      },
      Math.max(250, rest),
    );
  });
  if (here.shown) isBack = true;
  return { choices, enlarge };
}

/**
 * Shows a placeholder instead of the contents of a private folder's store.
 *
 * @param {HTMLElement} bar @param {HTMLElement} place @param {Here} here @param {string} root @param {AbortSignal} signal
 */
export function showStore(bar, place, here, root, signal) {
  refill(bar, h("nav", { class: "crumbs", "aria-label": t`Folders` }, crumbs({ ...here, path: storeOf(root) })));
  refill(place, privateFolder(root, here.snapshot, signal));
  return { choices: () => [], enlarge: () => {} };
}

/** @param {Here} here @param {() => void} arrived @param {AbortSignal} signal */
function visit({ path, snapshot, found }, arrived, signal) {
  const key = JSON.stringify([path, snapshot, found, order]);
  const old = visited.get(key);
  const now = old ?? {
    listing: new Listing({ folder: found ? "/" : path, name: found, snapshot }, order, signal, arrived),
    spot: { top: 0, current: 0 },
  };
  now.listing.signal = signal;
  now.listing.arrived = arrived;
  visited.delete(key);
  visited.set(key, now);
  if (visited.size > MOST_VISITED) visited.delete([...visited.keys()][0]);
  return now;
}

/** Whether an event affects a folder. @param {import("../parts/live.js").News} news @param {string} folder */
function concerns({ type, payload }, folder) {
  if (/^(versions_restored|reset)$/.test(type)) return true;
  if (!/^(entries_|conflicts_)/.test(type)) return false;
  const inside = folder === "/" ? "/" : `${folder}/`;
  return payload.entries.some((/** @type {Entry} */ { path }) => path.startsWith(inside) || inside.startsWith(`${path}/`));
}

/** For a limited key, the node reports forbidden paths as missing. @param {Here} here */
const notHere = ({ path, snapshot, link }) =>
  empty(
    "files",
    snapshot ? t`This folder did not exist at that time` : t`Folder not found`,
    who().is_root ? t`The folder was deleted or moved, or never existed.` : t`The folder was deleted or moved, or your key does not have access to it.`,
    h("a", { class: "button", href: link(folderOf(path)) }, t`Up to ${nameOf(folderOf(path)) || t`All files`}`),
    !snapshot && h("button", { onclick: doing(() => showDeleted(path)) }, t`Trash`),
  );

/** @param {Here} here @param {Listing} listing */
const nothingIn = ({ found, snapshot }, { isInTexts, indexed }) =>
  found
    ? empty(
        "search",
        t`No results for “${found}”`,
        isInTexts && indexed < 1
          ? t`File contents are still being indexed. New matches will appear automatically.`
          : t`${isInTexts ? t`No file contents match either. ` : ""}You can search all folders by parts of a name, in any order.`,
        !snapshot &&
          h("a", { class: "button", href: `#/history?${new URLSearchParams({ name: found })}` }, t`Search deleted files`),
      )
    : empty(
        "files",
        t`This folder is empty`,
        snapshot ? t`This folder was empty at that time.` : t`Drop files or folders anywhere on this page to upload them.`,
      );

/** @param {Entry} entry @param {string | null} snapshot @param {() => unknown} open @param {Here["link"]} link @returns {Choice[]} */
function choicesOf(entry, snapshot, open, link) {
  const isFolder = entry.entry_type === 3;
  const isPlain = !snapshot && !isSign(entry);
  const details = () => (location.hash = link(folderOf(entry.path), { show: entry.name }));
  /** @type {(Choice | false)[]} */
  const choices = [
    { label: t`Open`, icon: "next", go: open },
    isFolder && { label: t`Details`, icon: "file", go: details },
    { label: t`Download`, icon: "download", go: () => download([entry], snapshot) },
    !!snapshot &&
      who().is_root && {
        label: t`Restore`,
        icon: "undo",
        go: () => restoreFrom([entry], snapshot),
      },
    isPlain && {
      label: t`History`,
      icon: "history",
      go: () => (location.hash = isFolder ? timelineLink(entry.path) : historyLink(entry.path)),
    },
    isPlain && { label: t`Share`, icon: "link", go: () => share(entry) },
    !snapshot && { label: t`Copy link`, icon: "copy", go: () => copyLink(entry) },
    isPlain && may(entry, "u") && { label: t`Rename`, icon: "file", go: () => rename(entry) },
    isPlain && may(entry, "u") && { label: t`Move`, icon: "files", go: () => moveAway([entry]) },
    !snapshot &&
      may(entry, "d") && {
        label: t`Delete`,
        icon: "trash",
        danger: true,
        go: () => remove([entry]),
      },
  ];
  return choices.filter((choice) => choice !== false);
}
