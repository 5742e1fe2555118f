/** A full-window image viewer. Arrow keys and swipes move between images, and Escape or Back closes it. */
import { displayName } from "../files/names.js";
import { closeDialogsAndMenus, openDialog } from "../parts/dialogs.js";
import { flexRow, h, isolatedText, replaceContent, requireElement } from "../parts/dom.js";
import { formatAbsoluteTime } from "../parts/formatting.js";
import { icon } from "../parts/icons.js";
import { menuItem } from "../parts/menus.js";
import { showError, withBusyButton } from "../parts/notices.js";
import { t } from "../parts/translation.js";
import { displayUrl, showImage } from "./image.js";

/** The minimum swipe distance, in pixels. */
const MIN_SWIPE_PIXELS = 50;
/** The state of the history entry that an open viewer adds. The entry has the URL of the page below. */
const HISTORY_STATE = "viewer";

/** Leaves the viewer's history entry if no viewer is open: after closing, reloading or going forward. */
function leaveUnusedHistoryEntry() {
  if (history.state === HISTORY_STATE && !document.querySelector(".viewer[open]")) history.back();
}
addEventListener("popstate", leaveUnusedHistoryEntry);
leaveUnusedHistoryEntry();

/** @param {HTMLDialogElement} dialog @param {() => void} onReturned called once the page's own history entry is current again */
function closeOnBack(dialog, onReturned) {
  const pageUrl = location.href;
  history.pushState(HISTORY_STATE, "");
  dialog.addEventListener("close", leaveUnusedHistoryEntry);
  const onEntryLeft = () => {
    if (dialog.open) closeDialogsAndMenus();
    // The browser restores the scroll position after this event.
    if (location.href === pageUrl) setTimeout(onReturned);
  };
  addEventListener("popstate", onEntryLeft, { once: true });
}

/**
 * @template {{mtime: number | null}} T
 * @param {T} item the first image to show
 * @param {object} album
 * @param {(item: T) => import("./thumbnails.js").Photo} album.photoOf
 * @param {(item: T, step: 1 | -1) => Promise<T | null>} album.findAdjacent
 * @param {(item: T) => Promise<unknown>} album.download
 * @param {(item: T) => import("../parts/menus.js").MenuItem[]} [album.actionsOf]
 * @param {(last: T) => void} album.onClosed
 */
export function openImageViewer(item, { photoOf, findAdjacent, download, actionsOf, onClosed }) {
  const stage = h("div", { class: "stage" });
  const arrow = (/** @type {"back" | "next"} */ direction, /** @type {string} */ label, /** @type {1 | -1} */ step) =>
    h("button", { class: `only-icon ${direction}`, "aria-label": label, onclick: () => navigate(step) }, icon(direction));
  const arrows = [arrow("back", t`Previous image`, -1), arrow("next", t`Next image`, 1)];
  const [date, buttons] = [h("small"), flexRow()];
  const dialog = openDialog("", () => [stage, ...arrows]);
  closeOnBack(dialog, () => onClosed(item));
  const title = requireElement("h2", dialog);
  dialog.classList.add("viewer");
  title.setAttribute("aria-live", "polite");
  title.after(date, buttons);
  const adjacentImage = (/** @type {1 | -1} */ step) => findAdjacent(item, step);
  /** The viewer closes before a deletion, because it would block the offer to undo. @param {import("../parts/menus.js").MenuItem} menuItem */
  const actionButton = ({ label, icon: iconName, danger, action }) => {
    const onclick = withBusyButton(async () => (danger && dialog.close(), action()));
    return h("button", { class: "quiet only-icon", "aria-label": label, title: label, "data-key": label, onclick }, icon(iconName));
  };

  const draw = async () => {
    stage.replaceChildren(showImage(h("div"), photoOf(item)));
    title.replaceChildren(isolatedText(displayName(photoOf(item).name)));
    date.textContent = item.mtime ? formatAbsoluteTime(item.mtime) : "";
    replaceContent(buttons, actionButton(menuItem("download", t`Download`, () => download(item))), actionsOf?.(item).map(actionButton));
    const others = [await adjacentImage(-1), await adjacentImage(1)];
    for (const [side, other] of others.entries()) arrows[side].setAttribute("aria-disabled", String(!other));
    // Preload the next image.
    if (others[1]) h("img", { src: displayUrl(photoOf(others[1])) });
  };
  // Queue the steps, so none is lost while the list is loading.
  let steps = draw().catch(showError);
  const navigate = (/** @type {1 | -1} */ step) => {
    const next = async () => {
      const other = dialog.open && (await adjacentImage(step));
      if (!other) return;
      item = other;
      await draw();
    };
    steps = steps.then(next).catch(showError);
  };
  dialog.addEventListener("keydown", ({ key, altKey }) => {
    if (!altKey && (key === "ArrowLeft" || key === "ArrowRight")) navigate(key === "ArrowLeft" ? -1 : 1);
  });
  let from = { x: 0, y: 0 };
  stage.onpointerdown = ({ x, y }) => (from = { x, y });
  stage.onpointerup = ({ x, y, isPrimary }) => {
    if (isPrimary && Math.abs(x - from.x) > Math.max(MIN_SWIPE_PIXELS, Math.abs(y - from.y))) navigate(x < from.x ? 1 : -1);
  };
  arrows[1].focus();
  return dialog;
}
