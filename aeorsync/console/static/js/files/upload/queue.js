/**
 * The upload queue. Small files are grouped into batches (parcels), a few of which are sent concurrently. Uploads
 * continue across pages and resume automatically after a connection failure.
 */
import { isAbort } from "../../parts/api.js";
import { t } from "../../parts/texts.js";
import { forbidden } from "../actions.js";
import { SMALL } from "./cutter.js";
import { deliver } from "./sending.js";

/**
 * @typedef {import("./sending.js").Planned} Planned
 * @typedef {object} Upload what somebody dropped or chose at once
 * @property {string} into the folder it goes to
 * @property {string[]} names what was dropped
 * @property {boolean} isFolder whether a folder is among them
 * @property {number} left files that are not stored yet
 * @property {number} bytes of those
 *
 * @typedef {object} Parcel
 * @property {Upload} upload
 * @property {Planned[]} files
 * @property {string[]} folders
 * @property {number} size
 * @property {number} sent
 * @property {"waits" | "goes" | "done" | "failed"} state
 * @property {string} problem
 * @property {string[]} conflicts paths that somebody else wrote meanwhile
 * @property {import("./replaced.js").Replaced[]} replaced
 * @property {AbortController} stopping
 */

const AT_ONCE = 3;
/** An upload with more files than this is shown by batch instead of by file. */
const FEW = 12;
const PARCEL = { files: 200, bytes: 4 * SMALL };
const PAUSES = { first: 500, longest: 8000 };
const PASSING = new Set([0, 429, 502, 503, 504]);

export class Queue {
  /** @type {Parcel[]} */
  parcels = [];
  /** The reason uploads are stalled, if any. */
  trouble = "";
  #under = 0;
  /** Aborts active requests when the user pauses. @type {AbortController | null} null while paused */
  #going = new AbortController();
  /** @type {(() => void)[]} */
  #resumed = [];

  /** @param {() => void} changed */
  constructor(changed) {
    this.changed = changed;
  }

  get isPaused() {
    return !this.#going;
  }

  /** @param {Upload} upload @param {Planned[]} files @param {string[]} folders */
  add(upload, files, folders) {
    const wraps = files.length > FEW;
    /** @type {Parcel | null} */
    let open = folders.length ? this.#parcel(upload, [], folders) : null;
    for (const one of files) {
      const { size } = one.file;
      const fits = open && open.size + size <= PARCEL.bytes && open.files.length < PARCEL.files;
      if (open && (fits || !open.files.length) && wraps && size < SMALL) {
        open.files.push(one);
        open.size += size;
      } else {
        const parcel = this.#parcel(upload, [one], []);
        if (size < SMALL) open = parcel;
      }
    }
    this.changed();
    for (let n = this.#under; n <= AT_ONCE; n += 1) this.#next();
  }

  /** @param {Upload} upload @param {Planned[]} files @param {string[]} folders */
  #parcel(upload, files, folders) {
    const size = files.reduce((sum, { file }) => sum + file.size, 0);
    const stopping = new AbortController();
    /** @type {Parcel} */
    const parcel = {
      ...{ upload, files, folders, size, sent: 0, stopping },
      ...{ state: "waits", problem: "", conflicts: [], replaced: [] },
    };
    this.parcels.push(parcel);
    return parcel;
  }

  async #next() {
    // One extra small batch may start while only large ones are active.
    const isSmall = (/** @type {Parcel} */ { size }) => size <= PARCEL.bytes;
    const isFull = this.#under >= AT_ONCE;
    if (isFull && this.parcels.some((one) => one.state === "goes" && isSmall(one))) return;
    const parcel = this.parcels.find((one) => one.state === "waits" && (!isFull || isSmall(one)));
    if (!parcel) return;
    this.#under += 1;
    parcel.state = "goes";
    await this.#carry(parcel);
    this.#under -= 1;
    this.changed();
    // Fill the freed slot and the extra slot for a small batch.
    this.#next();
    this.#next();
  }

  /** @param {Parcel} parcel */
  async #carry(parcel) {
    const { signal } = parcel.stopping;
    const sent = (/** @type {number} */ bytes) => {
      parcel.sent += bytes;
      this.changed();
    };
    try {
      const answer = await deliver(parcel.files, parcel.folders, {
        signal,
        sent,
        insist: (work) => this.#insist(signal, work),
      });
      parcel.conflicts = answer.files.filter((file) => file.conflict).map((file) => file.path);
      parcel.replaced = answer.files.flatMap(({ path, version, conflict }, at) => {
        const { hash } = parcel.files[at];
        return hash && !conflict ? [{ path, version, hash }] : [];
      });
      parcel.state = "done";
      this.#settle(parcel);
    } catch (error) {
      if (signal.aborted) return;
      // A rejected file must not block the rest of its batch. Chunks already sent remain on the node.
      if (parcel.files.length + parcel.folders.length > 1) return this.#unwrap(parcel);
      parcel.state = "failed";
      parcel.problem = String(/** @type {Error} */ (forbidden(error)).message);
    }
  }

  /** @param {Parcel} parcel */
  #unwrap(parcel) {
    for (const folder of parcel.folders) this.#parcel(parcel.upload, [], [folder]);
    for (const one of parcel.files) this.#parcel(parcel.upload, [one], []);
    this.parcels = this.parcels.filter((other) => other !== parcel);
  }

  /** @param {Parcel} parcel */
  #settle(parcel) {
    parcel.upload.left -= parcel.files.length;
    parcel.upload.bytes -= parcel.size;
  }

  /**
   * Retries an operation until it succeeds or is rejected. Waits while uploads are paused.
   *
   * @template T
   * @param {AbortSignal} stopping
   * @param {(signal: AbortSignal) => Promise<T>} work
   * @returns {Promise<T>}
   */
  async #insist(stopping, work) {
    for (let pause = PAUSES.first; ; pause = Math.min(2 * pause, PAUSES.longest)) {
      while (!this.#going && !stopping.aborted) await new Promise((resolve) => this.#resumed.push(() => resolve(null)));
      stopping.throwIfAborted();
      const going = /** @type {AbortController} */ (this.#going).signal;
      try {
        const done = await work(AbortSignal.any([stopping, going]));
        this.trouble = "";
        return done;
      } catch (error) {
        if (stopping.aborted) throw error;
        if (isAbort(error)) continue;
        if (!PASSING.has(/** @type {{status?: number}} */ (error).status ?? -1)) throw error;
        this.trouble = t`The node is not responding. The upload will resume automatically.`;
        this.changed();
        await new Promise((resolve) => setTimeout(resolve, pause));
      }
    }
  }

  pause() {
    this.#going?.abort();
    this.#going = null;
    this.changed();
  }

  resume() {
    this.#going = new AbortController();
    for (const go of this.#resumed.splice(0)) go();
    this.changed();
  }

  /** Cancels batches. The node discards their chunks automatically. @param {Parcel[]} parcels */
  stop(parcels) {
    for (const parcel of parcels) {
      if (parcel.state !== "done") this.#settle(parcel);
      parcel.stopping.abort();
    }
    this.parcels = this.parcels.filter((parcel) => !parcels.includes(parcel));
    // Also wake the batches that are waiting for the pause to end.
    if (this.isPaused) for (const go of this.#resumed.splice(0)) go();
    this.changed();
  }

  /** @param {Parcel} parcel */
  again(parcel) {
    parcel.state = "waits";
    parcel.sent = 0;
    parcel.problem = "";
    this.changed();
    this.#next();
  }
}
