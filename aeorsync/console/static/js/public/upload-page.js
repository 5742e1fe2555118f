/** The page of an upload link. Each file is retried until the node has it, and is never stored twice. */
import { asSentence, encodePath } from "../parts/api.js";
import { clippedName, h, lineList, listItem, softParagraph, strongText } from "../parts/dom.js";
import { readDroppedItems } from "../parts/dropped-files.js";
import { formatCount, formatSize } from "../parts/formatting.js";
import { icon, iconNameForEntry } from "../parts/icons.js";
import { announce, showError, showNotice } from "../parts/notices.js";
import { t } from "../parts/translation.js";
import { LINK_ROOT } from "./link.js";

/** @typedef {import("../parts/dropped-files.js").LocalFile} LocalFile */

const MAX_CONCURRENT_UPLOADS = 2;
/** A larger file is sent in parts of this size, because proxies limit the size of a request. */
const PART_BYTES = 4 * 1024 * 1024;
const RETRY_DELAYS_S = [1, 2, 5, 10, 20, 30];

/** @param {import("./link.js").SharedListing} listing */
export function uploadLinkPage(listing) {
  const nameInput = h("input", { id: "who", autocomplete: "name", maxlength: 100 });
  const rows = lineList();
  const card = h("div", { class: "card", hidden: true }, rows);
  /** @type {(() => Promise<void>)[]} */
  const queued = [];
  let running = 0;
  const next = async () => {
    const work = running < MAX_CONCURRENT_UPLOADS ? queued.shift() : undefined;
    if (!work) return;
    running += 1;
    await work();
    running -= 1;
    if (!running && !queued.length) {
      const failedCount = rows.querySelectorAll(".bad").length;
      announce(failedCount ? t`Not uploaded: ${formatCount(failedCount, "file")}.` : t`All files uploaded.`);
    }
    next();
  };
  const enqueue = (/** @type {LocalFile[]} */ files) => {
    // A slash in the name would create subfolders.
    const folder = nameInput.value.trim().replaceAll("/", "-").replace(/^\.+/, "");
    for (const { file, path } of files) {
      const one = createFileUpload(file, folder ? `/${folder}${path}` : path);
      rows.prepend(one.element);
      queued.push(one.send);
      next();
    }
    card.hidden = !rows.childElementCount;
  };
  addEventListener("beforeunload", (event) => (running || queued.length) && event.preventDefault());
  const input = h("input", { type: "file", multiple: true });
  input.onchange = () => {
    enqueue([...(input.files ?? [])].map((file) => ({ file, path: `/${file.name}` })));
    input.value = "";
  };
  const drop = async (/** @type {DragEvent} */ event) => {
    event.preventDefault();
    area.classList.remove("over");
    const { files, unreadable } = await readDroppedItems(event, "/", () => {});
    enqueue(files);
    if (unreadable.length) showNotice(t`${formatCount(unreadable.length, "file")} could not be read on this device.`);
  };
  const over = (/** @type {DragEvent} */ event) => {
    event.preventDefault();
    area.classList.toggle("over", event.type === "dragover");
  };
  const area = h(
    "label",
    { class: "drop", ondragover: over, ondragleave: over, ondrop: (/** @type {DragEvent} */ event) => drop(event).catch(showError) },
    icon("upload"),
    strongText(t`Drop files or folders here`),
    listing.space && h("span", { class: "soft" }, t`up to ${formatSize(listing.space)} in total`),
    h("span", { class: "button" }, t`Select files`),
    input,
  );
  return [
    h(
      "div",
      { class: "page-head" },
      h(
        "div",
        null,
        h("h1", { dir: "auto" }, listing.title),
        listing.sender && softParagraph(t`Requested by ${listing.sender}`),
        softParagraph(t`Upload one or more files. Uploaded files are not visible through this link. The folder’s owner decides who else can see them.`),
      ),
    ),
    h("div", { class: "field" }, h("label", { for: "who" }, t`Your name`), nameInput),
    area,
    card,
  ];
}

/** Creates the row and the upload function for one file. @param {File} file @param {string} path */
function createFileUpload(file, path) {
  const bar = h("progress", { max: file.size || 1, value: 0, "aria-label": t`Uploading ${file.name}` });
  const sizeLabel = h("span", { class: "size" }, formatSize(file.size));
  const name = h("span", { class: "grow" }, clippedName(file.name), bar);
  const stop = h("button", { type: "button", class: "quiet only-icon", "aria-label": t`Cancel ${file.name}` }, icon("close"));
  const element = listItem(icon(iconNameForEntry({ entry_type: 2, content_type: file.type })), name, sizeLabel, stop);
  // This id makes retries idempotent. `randomUUID` is unavailable without TLS.
  const id = [...crypto.getRandomValues(new Uint8Array(16))].map((byte) => byte.toString(16).padStart(2, "0")).join("");
  const abortController = new AbortController();
  stop.onclick = () => {
    abortController.abort();
    element.remove();
  };
  const onProgress = (/** @type {number} */ sent) => {
    bar.value = sent;
    sizeLabel.textContent = sent < file.size ? t`${formatSize(sent)} of ${formatSize(file.size)}` : formatSize(file.size);
  };
  const finish = (/** @type {string} */ errorText) => {
    bar.remove();
    const label = errorText || t`Uploaded`;
    sizeLabel.replaceWith(h("span", { class: `state ${errorText ? "bad" : "good"}`, role: "status" }, icon(errorText ? "alert" : "check"), label));
    if (!errorText) stop.remove();
  };
  const send = async () => {
    let [offset, failures, restarts] = [0, 0, 0];
    while (!abortController.signal.aborted) {
      // If parts keep getting lost, they reach different nodes, and only a single request can work.
      const part = file.slice(offset, restarts < 2 ? offset + PART_BYTES : file.size, file.type);
      const { status, error } = await sendPart(LINK_ROOT + encodePath(path), { file, id, part, offset }, abortController.signal, onProgress);
      if (status === 201) {
        [offset, failures] = [offset + part.size, 0];
        if (offset === file.size) return finish("");
        continue;
      }
      if ([405, 409].includes(status) && part.size < file.size) {
        [offset, restarts] = [0, restarts + 1];
        continue;
      }
      if (status === 413) return finish(error || t`Not uploaded: too large for this server`);
      const pause = RETRY_DELAYS_S[failures++];
      // A retry may succeed if there was no response or the node is busy.
      const isTransient = [0, 429, 502, 503].includes(status);
      if (!isTransient || !pause) return finish(error || t`Not uploaded: connection lost`);
      sizeLabel.textContent = t`Retrying shortly`;
      await new Promise((resolve) => setTimeout(resolve, pause * 1000));
    }
  };
  return { element, send };
}

/**
 * Uploads a file or one of its parts with progress reporting, which `fetch` does not support.
 *
 * @param {string} url @param {{file: File, id: string, part: Blob, offset: number}} upload @param {AbortSignal} signal @param {(sent: number) => void} onProgress
 * @returns {Promise<{status: number, error: string}>}
 */
function sendPart(url, { file, id, part, offset }, signal, onProgress) {
  return new Promise((resolve) => {
    const request = new XMLHttpRequest();
    if (part.size === file.size) request.open("PUT", url);
    else request.open("PATCH", `${url}?upload=${id}&size=${file.size}&offset=${offset}`);
    request.responseType = "json";
    if (offset + part.size === file.size) request.setRequestHeader("Idempotency-Key", id);
    request.setRequestHeader("X-AeorSync-Mtime", String(file.lastModified));
    request.upload.onprogress = (event) => onProgress(offset + event.loaded);
    request.onloadend = () => resolve({ status: request.status, error: request.response?.error ? asSentence(request.response.error) : "" });
    signal.addEventListener("abort", () => request.abort());
    request.send(part);
  });
}
