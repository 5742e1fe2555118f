/** Tracks the selection by name, regardless of which rows are loaded. */
import { problem } from "../parts/notices.js";

/** @typedef {import("../shapes.js").Entry} Entry */

export class Chosen {
  /** @type {Map<string, Entry>} */
  #entries = new Map();
  /** The anchor of a range selection. @type {{path: string, place: number} | null} */
  #before = null;
  /**
   * Pending requests for names. Actions wait for them, so they never apply to a partial selection.
   *
   * @type {Set<Promise<Entry[]>>}
   */
  #coming = new Set();

  /** @param {import("./listing.js").Listing} listing @param {() => void} changed */
  constructor(listing, changed) {
    this.listing = listing;
    this.changed = changed;
  }

  get isBusy() {
    return this.#coming.size > 0;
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
  pick = (entry, isRange) => {
    const here = { path: entry.path, place: this.listing.placeOf(entry.path) };
    if (isRange && this.#before) this.#add(this.listing.between(this.#before, here));
    else if (!this.#entries.delete(entry.path)) this.#entries.set(entry.path, entry);
    this.#before = here;
    this.changed();
  };

  all = () => (this.#add(this.listing.all()), this.changed());

  clear = () => {
    this.#entries.clear();
    this.#coming.clear();
    this.#before = null;
    this.changed();
  };

  /** Deselects entries that no longer exist. @param {string[]} paths */
  drop(paths) {
    for (const path of paths) this.#entries.delete(path);
  }

  /** @param {Promise<Entry[]>} coming */
  async #add(coming) {
    this.#coming.add(coming);
    try {
      const entries = await coming;
      if (this.#coming.has(coming)) for (const entry of entries) this.#entries.set(entry.path, entry);
    } catch (error) {
      // A partial selection could be mistaken for the complete one.
      this.#entries.clear();
      problem(error);
    }
    this.#coming.delete(coming);
    this.changed();
  }
}
