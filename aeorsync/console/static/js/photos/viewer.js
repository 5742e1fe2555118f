/** A full-window image viewer. Arrow keys and swipes move between images, and Escape closes it. */
import { displayName } from "../files/names.js";
import { withPixelLimit } from "../files/pixel-limit.js";
import { openDialog } from "../parts/dialogs.js";
import { h, requireElement } from "../parts/dom.js";
import { icon } from "../parts/icons.js";
import { showError } from "../parts/notices.js";
import { t } from "../parts/translation.js";
import { isHeif, scaledUrl } from "./thumbnails.js";

/** The minimum swipe distance, in pixels. */
const MIN_SWIPE_PIXELS = 50;
const MAX_UNSCALED_BYTES = 500_000;

/** Small files are shown as they are, and so are animations and drawings. @param {import("./thumbnails.js").Photo} photo */
const isWorthScaling = (photo) => isHeif(photo) || (photo.size > MAX_UNSCALED_BYTES && !/^image\/(gif|svg)/.test(photo.type));

/**
 * @template T
 * @param {T} item the first image to show
 * @param {object} album
 * @param {(item: T) => import("./thumbnails.js").Photo} album.photoOf
 * @param {(item: T, step: 1 | -1) => Promise<T | null>} album.findAdjacent
 * @param {(item: T) => Promise<unknown>} album.download
 * @param {(last: T) => void} album.onClosed
 */
export function openImageViewer(item, { photoOf, findAdjacent, download, onClosed }) {
  const stage = h("div", { class: "stage" });
  const arrow = (/** @type {"back" | "next"} */ direction, /** @type {string} */ label, /** @type {1 | -1} */ step) =>
    h("button", { class: `only-icon ${direction}`, "aria-label": label, onclick: () => navigate(step) }, icon(direction));
  const arrows = [arrow("back", t`Previous image`, -1), arrow("next", t`Next image`, 1)];
  const save = () => download(item).catch(showError);
  const dialog = openDialog("", () => [stage, ...arrows], { onclose: () => onClosed(item) });
  const title = requireElement("h2", dialog);
  dialog.classList.add("viewer");
  title.setAttribute("aria-live", "polite");
  title.after(h("button", { class: "quiet only-icon", "aria-label": t`Download`, onclick: save }, icon("download")));
  const adjacentImage = (/** @type {1 | -1} */ step) => findAdjacent(item, step);
  /** @param {T} shown @param {boolean} [isOriginal] */
  const createImage = (shown, isOriginal = !isWorthScaling(photoOf(shown))) =>
    h("img", { src: isOriginal ? photoOf(shown).url : scaledUrl(photoOf(shown), 1920), alt: photoOf(shown).name, draggable: "false" });
  /** @param {boolean} isOriginal */
  const showImage = (isOriginal) => {
    const image = createImage(item, isOriginal);
    const frame = h("div", null, withPixelLimit(image));
    image.onerror = () => (isOriginal ? frame.replaceChildren(h("p", null, t`Your browser cannot display this file type`)) : frame.isConnected && showImage(true));
    stage.replaceChildren(frame);
  };

  const draw = async () => {
    showImage(!isWorthScaling(photoOf(item)));
    title.replaceChildren(h("bdi", null, displayName(photoOf(item).name)));
    const others = [await adjacentImage(-1), await adjacentImage(1)];
    for (const [side, other] of others.entries()) arrows[side].setAttribute("aria-disabled", String(!other));
    // Preload the next image.
    if (others[1]) createImage(others[1]);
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
