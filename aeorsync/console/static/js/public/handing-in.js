/** The page of an upload link. Each file is retried until the node has it, and is never stored twice. */
import { encoded } from "../parts/api.js";
import { h } from "../parts/dom.js";
import { dropped } from "../parts/dropped.js";
import { icon, iconOf } from "../parts/icons.js";
import { note, problem, say } from "../parts/notices.js";
import { t } from "../parts/texts.js";
import { size, some } from "../parts/words.js";
import { HOME } from "./link.js";

/** @typedef {import("../parts/dropped.js").Found} Found */

const AT_ONCE = 2;
const PAUSES = [1, 2, 5, 10, 20, 30];

/** @param {import("./link.js").Shared} shown */
export function handIn(shown) {
  const who = h("input", { id: "who", autocomplete: "name", maxlength: 100 });
  const rows = h("ul", { class: "lines" });
  const card = h("div", { class: "card", hidden: true }, rows);
  /** @type {(() => Promise<void>)[]} */
  const waiting = [];
  let running = 0;
  const next = async () => {
    const work = running < AT_ONCE ? waiting.shift() : undefined;
    if (!work) return;
    running += 1;
    await work();
    running -= 1;
    if (!running && !waiting.length) {
      const refused = rows.querySelectorAll(".bad").length;
      say(refused ? t`Not uploaded: ${some(refused, "file")}.` : t`All files uploaded.`);
    }
    next();
  };
  const take = (/** @type {Found[]} */ files) => {
    // A slash in the name would create subfolders.
    const folder = who.value.trim().replaceAll("/", "-").replace(/^\.+/, "");
    for (const { file, path } of files) {
      const one = sending(file, folder ? `/${folder}${path}` : path);
      rows.prepend(one.element);
      waiting.push(one.send);
      next();
    }
    card.hidden = !rows.childElementCount;
  };
  addEventListener("beforeunload", (event) => (running || waiting.length) && event.preventDefault());
  const input = h("input", { type: "file", multiple: true });
  input.onchange = () => {
    take([...(input.files ?? [])].map((file) => ({ file, path: `/${file.name}` })));
    input.value = "";
  };
  const drop = async (/** @type {DragEvent} */ event) => {
    event.preventDefault();
    area.classList.remove("over");
    const { files, unread } = await dropped(event, "/", () => {});
    take(files);
    if (unread.length) note(t`${some(unread.length, "file")} could not be read on this device.`);
  };
  const over = (/** @type {DragEvent} */ event) => {
    event.preventDefault();
    area.classList.toggle("over", event.type === "dragover");
  };
  const area = h(
    "label",
    { class: "drop", ondragover: over, ondragleave: over, ondrop: (/** @type {DragEvent} */ event) => drop(event).catch(problem) },
    icon("upload"),
    h("strong", null, t`Drop files or folders here`),
    shown.space && h("span", { class: "soft" }, t`up to ${size(shown.space)}`),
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
        h("h1", { dir: "auto" }, shown.title),
        h("p", { class: "soft" }, t`Upload one or more files. Uploaded files are not visible through this link. The folder’s owner decides who else can see them.`),
      ),
    ),
    h("div", { class: "field" }, h("label", { for: "who" }, t`Your name`), who),
    area,
    card,
  ];
}

/** Creates the row and the upload function for one file. @param {File} file @param {string} path */
function sending(file, path) {
  const bar = h("progress", { max: file.size || 1, value: 0, "aria-label": t`Uploading ${file.name}` });
  const figure = h("span", { class: "size" }, size(file.size));
  const name = h("span", { class: "grow" }, h("strong", { class: "clip", dir: "auto" }, file.name), bar);
  const stop = h("button", { type: "button", class: "quiet only-icon", "aria-label": t`Cancel ${file.name}` }, icon("close"));
  const element = h("li", null, icon(iconOf({ entry_type: 2, content_type: file.type })), name, figure, stop);
  // This id makes retries idempotent. `randomUUID` is unavailable without TLS.
  const id = [...crypto.getRandomValues(new Uint8Array(16))].map((byte) => byte.toString(16).padStart(2, "0")).join("");
  const leaving = new AbortController();
  stop.onclick = () => {
    leaving.abort();
    element.remove();
  };
  const tell = (/** @type {number} */ sent) => {
    bar.value = sent;
    figure.textContent = sent < file.size ? t`${size(sent)} of ${size(file.size)}` : size(file.size);
  };
  const end = (/** @type {string} */ refusal) => {
    bar.remove();
    const word = refusal || t`Uploaded`;
    figure.replaceWith(h("span", { class: `state ${refusal ? "bad" : "good"}`, role: "status" }, icon(refusal ? "alert" : "check"), word));
    if (!refusal) stop.remove();
  };
  const send = async () => {
    for (const pause of [...PAUSES, 0]) {
      if (leaving.signal.aborted) return;
      const { status, error } = await put(HOME + encoded(path), file, id, leaving.signal, tell);
      if (status === 201) return end("");
      // A retry may succeed if there was no response or the node is busy.
      const isPassing = status === 0 || status === 429 || status === 503;
      if (!isPassing || !pause) return end(error || t`Not uploaded: connection lost`);
      figure.textContent = t`Retrying shortly`;
      await new Promise((resolve) => setTimeout(resolve, pause * 1000));
    }
  };
  return { element, send };
}

/**
 * Uploads a file with progress reporting, which `fetch` does not support.
 *
 * @param {string} url @param {File} file @param {string} id @param {AbortSignal} signal @param {(sent: number) => void} tell
 * @returns {Promise<{status: number, error: string}>}
 */
function put(url, file, id, signal, tell) {
  return new Promise((resolve) => {
    const request = new XMLHttpRequest();
    request.open("PUT", url);
    request.responseType = "json";
    request.setRequestHeader("Idempotency-Key", id);
    request.setRequestHeader("X-AeorSync-Mtime", String(file.lastModified));
    request.upload.onprogress = (event) => tell(event.loaded);
    request.onloadend = () => resolve({ status: request.status, error: request.response?.error ?? "" });
    signal.addEventListener("abort", () => request.abort());
    request.send(file);
  });
}
