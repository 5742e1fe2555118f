/**
 * Thumbnails, loaded when their row or tile becomes visible. If the node makes none, the browser makes one from the
 * original.
 */
import { MAX_PIXELS, countPixels } from "../files/pixel-limit.js";
import { hasStatus, sendRequest } from "../parts/api.js";
import { h } from "../parts/dom.js";

/**
 * @typedef {object} Photo an image that the user may view
 * @property {string} name
 * @property {number} size
 * @property {string} type the media type
 * @property {string} url
 * @property {string} key identifies the content
 * @property {string} [etag] the ETag of that content, if known
 * @property {string} [hash] the hash of that content, if known
 * @property {ThumbnailStore} [store] keeps the browser's own thumbnails across page loads
 *
 * @typedef {{get: (key: string) => Promise<ArrayBuffer | undefined>, put: (key: string, bytes: ArrayBuffer) => Promise<unknown>}} ThumbnailStore
 * @typedef {{container: HTMLElement, photo: Photo, onUnavailable?: () => void}} ThumbnailRequest
 */

export const THUMBNAIL_SIDE = 320;
const MAX_DOWNLOAD_BYTES = 30_000_000;
const MAX_CONCURRENT_LOADS = 2;
/** Delay before generating, so that rows the user scrolls past are skipped. */
const LOAD_DELAY_MS = 120;
/** The limit for thumbnails in memory and for waiting requests. It exceeds the number of tiles on any screen. */
const MAX_THUMBNAILS = 600;
const THUMBNAIL_TYPES = /^image\/(jpeg|png|gif|webp|avif|bmp|heic|heif)\b/;
/** After this many failures without a success, the browser is assumed not to support HEIF, and no more files are fetched. */
const MAX_HEIF_FAILURES = 3;

/** Thumbnail URLs by key, least recently used first. The URL is empty if the image cannot be decoded. @type {Map<string, string>} */
const thumbnailUrls = new Map();
/** @type {ThumbnailRequest[]} */
let queuedThumbnails = [];
/** @type {Set<string>} */
const loadingKeys = new Set();
let timer = 0;
let heifFailures = 0;

/** @param {Pick<Photo, "type" | "name">} photo */
export const isHeif = ({ type, name }) => /^image\/hei[cf]/.test(type) || /\.hei[cf]$/i.test(name);

/** @param {Photo} photo */
const mayHaveThumbnail = (photo) => isHeif(photo) || THUMBNAIL_TYPES.test(photo.type);

/** Returns the URL at which the node scales an image down. @param {{url: string}} photo @param {512 | 1920} side */
export const scaledUrl = ({ url }, side) => `${url}${url.includes("?") ? "&" : "?"}thumbnail=${side}`;

/**
 * Replaces the content of an element with a thumbnail.
 *
 * @param {HTMLElement} container @param {Photo} photo @param {() => void} [onUnavailable] called instead if the image has no thumbnail
 */
export function showThumbnail(container, photo, onUnavailable) {
  const request = { container, photo, onUnavailable };
  if (showKnownResult(request)) return;
  if (queuedThumbnails.push(request) > MAX_THUMBNAILS) queuedThumbnails.shift();
  clearTimeout(timer);
  timer = setTimeout(() => ((timer = 0), processQueue()), LOAD_DELAY_MS);
}

/** @param {ThumbnailRequest} request @returns {boolean} whether the result is known, even if there is no thumbnail */
function showKnownResult({ container, photo, onUnavailable }) {
  const src = mayHaveThumbnail(photo) ? thumbnailUrls.get(photo.key) : "";
  if (src === undefined) return false;
  if (thumbnailUrls.delete(photo.key)) thumbnailUrls.set(photo.key, src);
  if (src) container.replaceChildren(h("img", { src, alt: "", draggable: "false" }));
  else onUnavailable?.();
  return true;
}

function processQueue() {
  queuedThumbnails = queuedThumbnails.filter((request) => request.container.isConnected && !showKnownResult(request));
  if (timer) return;
  for (const { photo } of queuedThumbnails) {
    if (loadingKeys.size >= MAX_CONCURRENT_LOADS || loadingKeys.has(photo.key)) continue;
    loadingKeys.add(photo.key);
    loadThumbnail(photo)
      // Keep the icon, and retry when the row is next drawn.
      .catch(() => (queuedThumbnails = queuedThumbnails.filter((other) => other.photo.key !== photo.key)))
      .finally(() => (loadingKeys.delete(photo.key), processQueue()));
  }
}

/** @param {Photo} photo */
async function loadThumbnail(photo) {
  const bytes = (await photo.store?.get(photo.key)) ?? (await fetchThumbnail(photo)) ?? (await makeInBrowser(photo));
  thumbnailUrls.set(photo.key, bytes.byteLength ? URL.createObjectURL(new Blob([bytes])) : "");
  if (thumbnailUrls.size <= MAX_THUMBNAILS) return;
  const [[oldest, address]] = thumbnailUrls;
  URL.revokeObjectURL(address);
  thumbnailUrls.delete(oldest);
}

/** Returns the node's thumbnail, or null if it makes none. @param {Photo} photo */
async function fetchThumbnail(photo) {
  try {
    const response = await sendRequest("GET", scaledUrl(photo, 512));
    if (photo.hash && !response.headers.get("ETag")?.includes(photo.hash.slice(0, 32))) throw new Error("the image has changed");
    return await response.arrayBuffer();
  } catch (error) {
    if (hasStatus(error, 415)) return null;
    throw error;
  }
}

/** Returns a thumbnail, or no bytes if the browser cannot make one. @param {Photo} photo */
async function makeInBrowser(photo) {
  const { key, url, etag, store } = photo;
  if (photo.size > MAX_DOWNLOAD_BYTES || (isHeif(photo) && heifFailures >= MAX_HEIF_FAILURES)) return new ArrayBuffer(0);
  const response = await sendRequest("GET", url);
  if (etag && !response.headers.get("ETag")?.includes(etag)) throw new Error("the image has changed");
  const bytes = await createThumbnail(await response.blob()).catch(() => new ArrayBuffer(0));
  if (isHeif(photo)) heifFailures = bytes.byteLength ? -Infinity : heifFailures + 1;
  if (bytes.byteLength) await store?.put(key, bytes);
  return bytes;
}

/** Crops an image to its center, in the orientation that the camera recorded. @param {Blob} blob */
async function createThumbnail(blob) {
  const src = URL.createObjectURL(blob);
  const pixels = await countPixels(h("img", { src }));
  URL.revokeObjectURL(src);
  if (!pixels || pixels > MAX_PIXELS) throw new Error("unreadable, or too many pixels");
  const bitmap = await createImageBitmap(blob);
  const canvas = new OffscreenCanvas(THUMBNAIL_SIDE, THUMBNAIL_SIDE);
  const context = /** @type {OffscreenCanvasRenderingContext2D} */ (canvas.getContext("2d"));
  const side = Math.min(bitmap.width, bitmap.height);
  const [width, height] = [bitmap.width, bitmap.height].map((length) => (length * THUMBNAIL_SIDE) / side);
  context.imageSmoothingQuality = "high";
  context.drawImage(bitmap, (THUMBNAIL_SIDE - width) / 2, (THUMBNAIL_SIDE - height) / 2, width, height);
  bitmap.close();
  const encoded = await canvas.convertToBlob({ type: "image/webp", quality: 0.8 });
  // A browser that cannot encode WebP returns PNG, which is ten times as large for a photo.
  const prefersJpeg = encoded.type !== "image/webp" && /jpeg|hei[cf]/.test(blob.type);
  return (prefersJpeg ? await canvas.convertToBlob({ type: "image/jpeg", quality: 0.8 }) : encoded).arrayBuffer();
}
