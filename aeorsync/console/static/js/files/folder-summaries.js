/**
 * Fetches the size, the date and the cover photo of folders. The node must read a folder to summarize it, so summaries
 * are requested only for the rows on screen.
 */
import { getJson } from "../parts/api.js";

/** @typedef {import("../api-types.js").FolderSummary} FolderSummary */

const FOLDER_ENTRY_TYPE = 3;
/** The number of files that are counted for a row. */
const MAX_COUNTED_FILES = 20_000;
/** The number of folders, and of files in each, that decide whether folders are albums. */
const SAMPLED_FOLDERS = 4;
const SAMPLED_FILES = 30;
/** A folder that keeps changing is counted again after this multiple of the time that the last count took. */
const REFRESH_DELAY_FACTOR = 4;

/**
 * Returns null if the request fails. The console works without summaries.
 *
 * @param {string} path @param {{limit: number, snapshot?: string | null, signal: AbortSignal}} options
 * @returns {Promise<FolderSummary | null>}
 */
export function fetchFolderSummary(path, { limit, snapshot, signal }) {
  const query = new URLSearchParams({ in: path, limit: String(limit) });
  if (snapshot) query.set("snapshot", snapshot);
  return getJson(`/search/summary?${query}`, signal).catch(() => null);
}

/**
 * Whether over a quarter of a folder's files are photos. The share is that low because a phone may store a video and an
 * edit list beside each photo.
 *
 * @param {{images: number, files: number} | null} summary
 */
export const isAlbum = (summary) => !!summary && 4 * summary.images > summary.files;

/**
 * Whether most entries are albums, judging by a sample.
 *
 * @template {{entry_type: number}} T
 * @param {T[]} entries @param {(folder: T, limit: number) => Promise<{images: number, files: number} | null>} summarize
 */
export async function areMostlyAlbums(entries, summarize) {
  const folders = entries.filter(({ entry_type: type }) => type === FOLDER_ENTRY_TYPE);
  const areHalfFolders = 2 * folders.length >= entries.length;
  if (folders.length < 2 || !areHalfFolders) return false;
  const step = Math.ceil(folders.length / SAMPLED_FOLDERS);
  const sample = folders.filter((_, index) => index % step === 0);
  const summaries = await Promise.all(sample.map((folder) => summarize(folder, SAMPLED_FILES)));
  const albumCount = summaries.filter(isAlbum).length;
  return 2 * albumCount > sample.length;
}

/** The summaries of the folders in one listing. They are fetched one at a time. */
export class FolderSummaries {
  /** @type {Map<string, {summary: FolderSummary | null, isOutdated: boolean, durationMs: number}>} */
  #known = new Map();
  #queue = Promise.resolve();

  /** @param {string | null | undefined} snapshot */
  constructor(snapshot) {
    this.snapshot = snapshot;
  }

  /** Returns the last summary that was fetched. @param {string} path */
  get(path) {
    return this.#known.get(path)?.summary ?? null;
  }

  /** Makes `load` fetch summaries again. @param {(path: string) => boolean} hasChanged */
  markOutdated(hasChanged) {
    for (const [path, known] of this.#known) known.isOutdated ||= hasChanged(path);
  }

  /** Fetches a summary, unless it is current or no longer needed when its turn comes. @param {string} path @param {AbortSignal} signal */
  load(path, signal, isNeeded = () => true) {
    this.#queue = this.#queue.then(async () => {
      if (isNeeded() && !signal.aborted) await this.#refresh(path, signal);
    });
    return this.#queue;
  }

  /** @param {string} path @param {AbortSignal} signal */
  async #refresh(path, signal) {
    const known = this.#known.get(path) ?? { summary: null, isOutdated: true, durationMs: 0 };
    if (!known.isOutdated) return;
    if (known.durationMs) await new Promise((resolve) => setTimeout(resolve, REFRESH_DELAY_FACTOR * known.durationMs));
    known.isOutdated = false; // a change during the request sets it again
    this.#known.set(path, known);
    const startedAt = performance.now();
    const fetched = await fetchFolderSummary(path, { limit: MAX_COUNTED_FILES, snapshot: this.snapshot, signal });
    if (fetched) known.summary = fetched; // after a failed request, the previous summary stays
    known.durationMs = performance.now() - startedAt;
  }
}
