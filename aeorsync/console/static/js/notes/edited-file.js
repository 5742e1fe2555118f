/**
 * A text file that is being edited, and how it is saved without overwriting anyone's changes:
 *
 * 1. Write only if the file is still the version on which the text is based.
 * 2. Otherwise, unless the file is gone, write with that version as the base. The node keeps both versions as a conflict.
 * 3. Ask the node to merge them. The merged version becomes the base only if its text also replaces the editor's.
 *
 * Unsaved text is also kept as a draft in the tab's session storage, because phones unload tabs without asking.
 *
 * @typedef {{etag: string, source: string, format: import("../parts/text-codec.js").TextFormat, type: string, mode: string}} BaseVersion
 * @typedef {"saved" | "merged" | "behind" | "conflict" | "resolved" | "gone"} SaveResult "behind" means that the editor lacks
 *   the other changes, usually because the user typed meanwhile. "resolved" means that the node chose a version by itself.
 */
import { isPrivateMarker } from "../files/private.js";
import { ApiError, encodePath, fileUrl, hasStatus, nullIfNotFound, postJson, readEtag, requestJson, sendRequest } from "../parts/api.js";
import { formatSize } from "../parts/formatting.js";
import { encodeText } from "../parts/text-codec.js";
import { t } from "../parts/translation.js";
import { currentSession } from "../session.js";
import { applyTaskChange } from "./tasks.js";
import { applyEdit, decodeSource, usualLineEnding, withLineFeeds } from "./text-format.js";

const MAX_BYTES = 1_000_000;
const MAX_TASK_ATTEMPTS = 4;

/** @param {string} path */
const draftKey = (path) => `draft ${currentSession().key_id} ${path}`;

/** Whether this tab has unsaved text for a file. @param {string} path */
export const hasDraft = (path) => sessionStorage.getItem(draftKey(path)) !== null;

export class EditedFile {
  /** The last write, if the node may or may not have received it. @type {(() => Promise<unknown>) | null} */
  #unconfirmedWrite = null;

  /** @param {string} path @param {BaseVersion} base @param {string} source the edited text, with its line endings */
  constructor(path, base, source = base.source) {
    this.path = path;
    this.base = base;
    this.source = source;
  }

  /** Opens a file, or its draft. Throws if it cannot be edited safely. @param {string} path */
  static async open(path) {
    const draft = JSON.parse(sessionStorage.getItem(draftKey(path)) ?? "null");
    if (draft) return new EditedFile(path, draft.base, draft.source);
    const response = await sendRequest("GET", fileUrl(path, { nofollow: "true" }));
    // The editor shows only one of the versions.
    if (response.headers.has("X-AeorSync-Conflict")) throw new Error(t`This file has a conflict. Resolve it before editing.`);
    return new EditedFile(path, await readVersion(response));
  }

  get text() {
    return withLineFeeds(this.source);
  }

  get isChanged() {
    return this.source !== this.base.source || !!this.#unconfirmedWrite;
  }

  /** @param {string} text the value of the text area after one edit */
  edit(text) {
    const isUndone = text === withLineFeeds(this.base.source);
    this.source = isUndone ? this.base.source : applyEdit(this.source, text, usualLineEnding(this.base.source));
  }

  storeDraft() {
    this.discardDraft();
    if (!this.isChanged) return;
    try {
      sessionStorage.setItem(draftKey(this.path), JSON.stringify({ base: this.base, source: this.source }));
    } catch {
      // The storage is full. The browser still asks before it closes the page.
    }
  }

  discardDraft() {
    sessionStorage.removeItem(draftKey(this.path));
  }

  /** @returns {Promise<SaveResult>} */
  async save() {
    // Without the result of the last write, this one would conflict with it.
    await this.#unconfirmedWrite?.().catch((error) => (error.status === 412 ? null : Promise.reject(error)));
    try {
      await this.saveIfUnmodified();
      return "saved";
    } catch (error) {
      if (!hasStatus(error, 412)) throw error;
    }
    if (!(await this.#isStillFile())) return "gone";
    return this.#merge(await this.#write(this.path, { "X-AeorSync-Base": this.base.etag }));
  }

  /** Fails with status 412 if the file is no longer the version on which the text is based. */
  async saveIfUnmodified() {
    await this.#write(this.path, { "If-Match": this.base.etag, "X-AeorSync-Base": this.base.etag });
  }

  /** Saves the text as a new file, and continues with that file. @param {string} path */
  async saveAs(path) {
    await this.#write(path, { "If-None-Match": "*", "X-AeorSync-Mode": this.base.mode });
  }

  /** Writes the current text, which becomes the base. Returns whether it is in conflict. @param {string} path @param {Record<string, string>} conditions */
  async #write(path, conditions) {
    const { source, base } = this;
    const key = crypto.getRandomValues(new BigUint64Array(2)).join("-");
    const headers = { ...conditions, "Content-Type": base.type, "Idempotency-Key": key };
    const send = async () => {
      this.#unconfirmedWrite = null;
      try {
        const { etag, conflict } = await requestJson("PUT", fileUrl(path), { body: encodeText(source, base.format), headers });
        this.discardDraft();
        [this.path, this.base] = [path, { ...base, etag, source }];
        return conflict === true;
      } catch (error) {
        if (!(error instanceof ApiError) || error.status === 0 || error.status >= 500) this.#unconfirmedWrite = send;
        throw error;
      }
    };
    return send();
  }

  async #isStillFile() {
    const response = await sendRequest("HEAD", fileUrl(this.path, { nofollow: "true" })).catch(nullIfNotFound);
    return !!response && isPlainFile(response.headers);
  }

  /**
   * Merges the version that was just written with the others. That version is stored, whatever fails here.
   *
   * @param {boolean} isInConflict @returns {Promise<SaveResult>}
   */
  async #merge(isInConflict) {
    // The folder's policy may merge first, so only the file's state tells the outcome.
    if (isInConflict) await postJson(`/sync/conflicts${encodePath(this.path)}`, { pick: "merge" }).catch(() => {});
    const response = await sendRequest("GET", fileUrl(this.path, { nofollow: "true" })).catch(() => null);
    if (response?.headers.has("X-AeorSync-Conflict")) return "conflict";
    const current = response && (await readVersion(response).catch(() => null));
    if (!current || this.isChanged) return isInConflict ? "behind" : "resolved";
    [this.base, this.source] = [current, current.source];
    return isInConflict ? "merged" : "resolved";
  }
}

/** @param {Headers} headers */
const isPlainFile = (headers) => headers.get("X-AeorDB-Type") === "file" && !isPrivateMarker({ content_type: headers.get("Content-Type") });

/** @param {Response} response @returns {Promise<BaseVersion>} */
async function readVersion(response) {
  const { headers } = response;
  if (!isPlainFile(headers) || Number(headers.get("X-AeorDB-Size")) > MAX_BYTES) {
    await response.body?.cancel();
    throw new Error(t`Only text files of up to ${formatSize(MAX_BYTES)} can be edited here.`);
  }
  const type = headers.get("Content-Type") ?? "";
  const etag = readEtag(headers);
  return { ...decodeSource(new Uint8Array(await response.arrayBuffer()), type), type, etag, mode: headers.get("X-AeorSync-Mode") ?? "644" };
}

/** Changes a task in the latest version of a file, so it never causes a conflict on this node. @param {string} path @param {import("./tasks.js").TaskChange} change */
export async function saveTaskChange(path, change) {
  if (hasDraft(path)) throw new Error(t`The task was not changed, because this note has unsaved changes. Choose Continue editing.`);
  for (let attempt = 1; ; attempt += 1) {
    const file = await EditedFile.open(path);
    file.edit(applyTaskChange(file.text, change));
    try {
      if (file.isChanged) await file.saveIfUnmodified();
      return { text: file.text, etag: file.base.etag };
    } catch (error) {
      if (!(error instanceof ApiError)) throw error;
      // An `ApiError` for an unreachable node would not be shown.
      if (error.status !== 412 || attempt === MAX_TASK_ATTEMPTS) throw new Error(t`The task could not be saved. ${error.message}`);
    }
  }
}
