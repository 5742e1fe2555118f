/**
 * Thumbnails. The browser generates one when its row becomes visible and caches it by content hash until sign-out. The
 * node therefore never decodes untrusted images and stores no extra data.
 */
import { at, send } from "../parts/api.js";
import { h } from "../parts/dom.js";
import { THUMBNAILS } from "../session.js";
import { may } from "./actions.js";
import { MAX_PIXELS, countPixels } from "./pixel-limit.js";

/** @typedef {import("../shapes.js").Entry} Entry */

const [WIDTH, HEIGHT] = [168, 120];
const LARGEST = 30_000_000;
const AT_ONCE = 2;
/** Delay before generating, so that rows the user scrolls past are skipped. */
const REST = 120;
const MOST = { atHand: 600, kept: 20_000 };
const KINDS = /^image\/(jpeg|png|gif|webp|avif|bmp|heic|heif)\b/;

/** Thumbnail URLs by hash. The URL is empty if the browser cannot decode the image. @type {Map<string, string>} */
const atHand = new Map();
/** @type {{place: HTMLElement, entry: Entry, snapshot: string | null}[]} */
let wanted = [];
/** @type {Set<string>} */
const making = new Set();
let timer = 0;

/** @param {Entry} entry */
export const isPicture = (entry) =>
  entry.entry_type === 2 && entry.size > 0 && entry.content_type.startsWith("image/") && may(entry, "r");

/**
 * Replaces a file's icon with its thumbnail, if it has one.
 *
 * @param {HTMLElement} place @param {Entry} entry @param {string | null} snapshot
 */
export function thumbnail(place, entry, snapshot) {
  if (!isPicture(entry) || !KINDS.test(entry.content_type) || entry.size > LARGEST || fill(place, entry)) return;
  wanted.push({ place, entry, snapshot });
  clearTimeout(timer);
  timer = setTimeout(work, REST);
}

/** @param {HTMLElement} place @param {Entry} entry @returns {boolean} whether nothing more is to come */
function fill(place, { content_hash: hash = "" }) {
  const src = atHand.get(hash);
  if (src) place.replaceChildren(h("img", { src, alt: "", draggable: "false" }));
  return src !== undefined;
}

function work() {
  wanted = wanted.filter(({ place, entry }) => place.isConnected && !fill(place, entry));
  for (const { entry, snapshot } of wanted) {
    const hash = entry.content_hash ?? "";
    if (making.size >= AT_ONCE || making.has(hash)) continue;
    making.add(hash);
    bring(hash, entry, snapshot)
      // Keep the icon, and retry when the row is next drawn.
      .catch(() => (wanted = wanted.filter((other) => other.entry.content_hash !== hash)))
      .finally(() => (making.delete(hash), work()));
  }
}

/** @param {string} hash @param {Entry} entry @param {string | null} snapshot */
async function bring(hash, { path, etag }, snapshot) {
  /** @type {ArrayBuffer | undefined} */
  let bytes = await shelf((kept) => kept.get(hash));
  if (!bytes) {
    const answer = await send("GET", at(path, { snapshot }));
    if (!answer.headers.get("ETag")?.includes(etag)) throw new Error("another picture by now");
    bytes = await shrink(await answer.blob()).catch(() => new ArrayBuffer(0));
    if ((await shelf((kept) => kept.count())) >= MOST.kept) await shelf((kept) => kept.clear());
    await shelf((kept) => kept.put(bytes, hash));
  }
  atHand.set(hash, bytes.byteLength ? URL.createObjectURL(new Blob([bytes])) : "");
  if (atHand.size <= MOST.atHand) return;
  const [[oldest, address]] = atHand;
  URL.revokeObjectURL(address);
  atHand.delete(oldest);
}

/** Crops an image to its center, in the orientation that the camera recorded. @param {Blob} picture */
async function shrink(picture) {
  const src = URL.createObjectURL(picture);
  const pixels = await countPixels(h("img", { src }));
  URL.revokeObjectURL(src);
  if (!pixels || pixels > MAX_PIXELS) throw new Error("unreadable, or too many pixels");
  const whole = await createImageBitmap(picture);
  const canvas = new OffscreenCanvas(WIDTH, HEIGHT);
  const paint = /** @type {OffscreenCanvasRenderingContext2D} */ (canvas.getContext("2d"));
  const scale = Math.max(WIDTH / whole.width, HEIGHT / whole.height);
  const [width, height] = [whole.width * scale, whole.height * scale];
  paint.imageSmoothingQuality = "high";
  paint.drawImage(whole, (WIDTH - width) / 2, (HEIGHT - height) / 2, width, height);
  whole.close();
  return (await canvas.convertToBlob({ type: "image/webp", quality: 0.8 })).arrayBuffer();
}

/** @template T @param {IDBRequest<T>} request @returns {Promise<T>} */
const answered = (request) =>
  new Promise((resolve, reject) => {
    request.onsuccess = () => resolve(request.result);
    request.onerror = () => reject(request.error);
  });

/** @type {Promise<IDBDatabase> | undefined} */
let opened;

/**
 * Queries the browser's cache. Returns undefined if storage is unavailable or full.
 *
 * @param {(kept: IDBObjectStore) => IDBRequest} ask
 */
async function shelf(ask) {
  try {
    if (!opened) {
      const request = indexedDB.open(THUMBNAILS);
      request.onupgradeneeded = () => request.result.createObjectStore(THUMBNAILS);
      opened = answered(request);
    }
    const base = await opened;
    base.onversionchange = () => base.close(); // the user signed out in another window
    return await answered(ask(base.transaction(THUMBNAILS, "readwrite").objectStore(THUMBNAILS)));
  } catch {
    return undefined;
  }
}
