/**
 * Thumbnails. The browser generates one when its row becomes visible and caches it by content hash until sign-out. The
 * node therefore never decodes untrusted images and stores no extra data.
 */
import { fileUrl, sendRequest } from "../parts/api.js";
import { h } from "../parts/dom.js";
import { THUMBNAIL_DATABASE } from "../session.js";
import { hasPermission } from "./actions.js";
import { MAX_PIXELS, countPixels } from "./pixel-limit.js";

/** @typedef {import("../api-types.js").Entry} Entry */

const [WIDTH, HEIGHT] = [168, 120];
const MAX_IMAGE_BYTES = 30_000_000;
const MAX_CONCURRENT_LOADS = 2;
/** Delay before generating, so that rows the user scrolls past are skipped. */
const LOAD_DELAY_MS = 120;
const CACHE_LIMITS = { inMemory: 600, stored: 20_000 };
const THUMBNAIL_TYPES = /^image\/(jpeg|png|gif|webp|avif|bmp|heic|heif)\b/;

/** Thumbnail URLs by hash. The URL is empty if the browser cannot decode the image. @type {Map<string, string>} */
const thumbnailUrls = new Map();
/** @type {{container: HTMLElement, entry: Entry, snapshot: string | null}[]} */
let queuedThumbnails = [];
/** @type {Set<string>} */
const loadingHashes = new Set();
let timer = 0;

/** @param {Entry} entry */
export const isViewableImage = (entry) =>
  entry.entry_type === 2 && entry.size > 0 && entry.content_type.startsWith("image/") && hasPermission(entry, "r");

/**
 * Replaces a file's icon with its thumbnail, if it has one.
 *
 * @param {HTMLElement} container @param {Entry} entry @param {string | null} snapshot
 */
export function showThumbnail(container, entry, snapshot) {
  if (!isViewableImage(entry) || !THUMBNAIL_TYPES.test(entry.content_type) || entry.size > MAX_IMAGE_BYTES || showCachedThumbnail(container, entry)) return;
  queuedThumbnails.push({ container, entry, snapshot });
  clearTimeout(timer);
  timer = setTimeout(processQueue, LOAD_DELAY_MS);
}

/** @param {HTMLElement} container @param {Entry} entry @returns {boolean} whether the cache has a result, even an empty one */
function showCachedThumbnail(container, { content_hash: hash = "" }) {
  const src = thumbnailUrls.get(hash);
  if (src) container.replaceChildren(h("img", { src, alt: "", draggable: "false" }));
  return src !== undefined;
}

function processQueue() {
  queuedThumbnails = queuedThumbnails.filter(({ container, entry }) => container.isConnected && !showCachedThumbnail(container, entry));
  for (const { entry, snapshot } of queuedThumbnails) {
    const hash = entry.content_hash ?? "";
    if (loadingHashes.size >= MAX_CONCURRENT_LOADS || loadingHashes.has(hash)) continue;
    loadingHashes.add(hash);
    loadThumbnail(hash, entry, snapshot)
      // Keep the icon, and retry when the row is next drawn.
      .catch(() => (queuedThumbnails = queuedThumbnails.filter((other) => other.entry.content_hash !== hash)))
      .finally(() => (loadingHashes.delete(hash), processQueue()));
  }
}

/** @param {string} hash @param {Entry} entry @param {string | null} snapshot */
async function loadThumbnail(hash, { path, etag }, snapshot) {
  /** @type {ArrayBuffer | undefined} */
  let bytes = await queryThumbnailCache((store) => store.get(hash));
  if (!bytes) {
    const response = await sendRequest("GET", fileUrl(path, { snapshot }));
    if (!response.headers.get("ETag")?.includes(etag)) throw new Error("the image has changed");
    bytes = await createThumbnail(await response.blob()).catch(() => new ArrayBuffer(0));
    if ((await queryThumbnailCache((store) => store.count())) >= CACHE_LIMITS.stored) await queryThumbnailCache((store) => store.clear());
    await queryThumbnailCache((store) => store.put(bytes, hash));
  }
  thumbnailUrls.set(hash, bytes.byteLength ? URL.createObjectURL(new Blob([bytes])) : "");
  if (thumbnailUrls.size <= CACHE_LIMITS.inMemory) return;
  const [[oldest, address]] = thumbnailUrls;
  URL.revokeObjectURL(address);
  thumbnailUrls.delete(oldest);
}

/** Crops an image to its center, in the orientation that the camera recorded. @param {Blob} blob */
async function createThumbnail(blob) {
  const src = URL.createObjectURL(blob);
  const pixels = await countPixels(h("img", { src }));
  URL.revokeObjectURL(src);
  if (!pixels || pixels > MAX_PIXELS) throw new Error("unreadable, or too many pixels");
  const bitmap = await createImageBitmap(blob);
  const canvas = new OffscreenCanvas(WIDTH, HEIGHT);
  const context = /** @type {OffscreenCanvasRenderingContext2D} */ (canvas.getContext("2d"));
  const scale = Math.max(WIDTH / bitmap.width, HEIGHT / bitmap.height);
  const [width, height] = [bitmap.width * scale, bitmap.height * scale];
  context.imageSmoothingQuality = "high";
  context.drawImage(bitmap, (WIDTH - width) / 2, (HEIGHT - height) / 2, width, height);
  bitmap.close();
  return (await canvas.convertToBlob({ type: "image/webp", quality: 0.8 })).arrayBuffer();
}

/** @template T @param {IDBRequest<T>} request @returns {Promise<T>} */
const awaitDatabaseRequest = (request) =>
  new Promise((resolve, reject) => {
    request.onsuccess = () => resolve(request.result);
    request.onerror = () => reject(request.error);
  });

/** @type {Promise<IDBDatabase> | undefined} */
let databasePromise;

/**
 * Queries the browser's cache. Returns undefined if storage is unavailable or full.
 *
 * @param {(store: IDBObjectStore) => IDBRequest} makeRequest
 */
async function queryThumbnailCache(makeRequest) {
  try {
    if (!databasePromise) {
      const request = indexedDB.open(THUMBNAIL_DATABASE);
      request.onupgradeneeded = () => request.result.createObjectStore(THUMBNAIL_DATABASE);
      databasePromise = awaitDatabaseRequest(request);
    }
    const database = await databasePromise;
    database.onversionchange = () => database.close(); // the user signed out in another window
    return await awaitDatabaseRequest(makeRequest(database.transaction(THUMBNAIL_DATABASE, "readwrite").objectStore(THUMBNAIL_DATABASE)));
  } catch {
    return undefined;
  }
}
