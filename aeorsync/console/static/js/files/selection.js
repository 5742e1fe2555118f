/** Tracks the selection by name, regardless of which rows are loaded. */
import { showError } from "../parts/notices.js";

/** @typedef {import("../api-types.js").Entry} Entry */

export class FileSelection {
  /** @type {Map<string, Entry>} */
  #entries = new Map();
  /** The anchor of a range selection. @type {{path: string, index: number} | null} */
  #anchor = null;
  /**
   * Pending requests for names. Actions wait for them, so they never apply to a partial selection.
   *
   * @type {Set<Promise<Entry[]>>}
   */
  #pending = new Set();

  /** Whether the user chose Select in a menu. On a phone, this shows the checkboxes of tiles. */
  #isRequested = false;

  /** @param {import("./listing.js").Listing} listing @param {() => void} onChanged */
  constructor(listing, onChanged) {
    this.listing = listing;
    this.onChanged = onChanged;
  }

  get isBusy() {
    return this.#pending.size > 0;
  }

  /** Whether the user is selecting, even if nothing is selected yet. */
  get isActive() {
    return this.#isRequested || this.isBusy || this.size > 0;
  }

  get size() {
    return this.#entries.size;
  }

  get entries() {
    return [...this.#entries.values()];
  }

  /** @param {Entry} entry */
  has = ({ path }) => this.#entries.has(path);

  /** Toggles one entry, or selects the range from the anchor to that entry. @param {Entry} entry @param {boolean} isRange */
  toggle = (entry, isRange) => {
    const position = { path: entry.path, index: this.listing.indexOfPath(entry.path) };
    if (isRange && this.#anchor) this.#add(this.listing.fetchRange(this.#anchor, position));
    else if (!this.#entries.delete(entry.path)) this.#entries.set(entry.path, entry);
    this.#anchor = position;
    this.onChanged();
  };

  start = () => ((this.#isRequested = true), this.onChanged());

  selectAll = () => (this.#add(this.listing.fetchAll()), this.onChanged());

  clear = () => {
    this.#entries.clear();
    this.#pending.clear();
    this.#anchor = null;
    this.#isRequested = false;
    this.onChanged();
  };

  /** Deselects entries that no longer exist. @param {string[]} paths */
  deselect(paths) {
    for (const path of paths) this.#entries.delete(path);
  }

  /** @param {Promise<Entry[]>} request */
  async #add(request) {
    this.#pending.add(request);
    try {
      const entries = await request;
      if (this.#pending.has(request)) for (const entry of entries) this.#entries.set(entry.path, entry);
    } catch (error) {
      // A partial selection could be mistaken for the complete one.
      this.#entries.clear();
      showError(error);
    }
    this.#pending.delete(request);
    this.onChanged();
  }
}
