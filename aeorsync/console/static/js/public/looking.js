/** Shows a shared folder or file. */
import { isAbort } from "../parts/api.js";
import { h } from "../parts/dom.js";
import { icon, iconOf } from "../parts/icons.js";
import { doing } from "../parts/notices.js";
import { t } from "../parts/texts.js";
import { date, size, some } from "../parts/words.js";
import { preview } from "../files/preview.js";
import { visible } from "../files/names.js";
import { complete, download, place, shared } from "./link.js";

/** @typedef {import("./link.js").Item} Item @typedef {import("./link.js").Shared} Shared @typedef {import("../parts/dom.js").Child} Child */

const FOLDER = 3;
/** Rows rendered at a time. More are added as the user scrolls near the end. */
const AT_ONCE = 500;
/** The number of entries at which the search field appears. */
const MANY = 30;

const order = new Intl.Collator(undefined, { numeric: true, sensitivity: "base" });

/** @param {Shared} shown @param {string[]} names where it is @param {AbortSignal} signal @returns {Promise<Child[]>} */
export const looked = async (shown, names, signal) =>
  shown.entry_type === FOLDER ? folder(shown, names, signal) : file(shown, names, signal);

/** @param {Item[]} items */
const sorted = (items) =>
  [...items].sort((a, b) => b.entry_type - a.entry_type || order.compare(a.name, b.name) || (a.name < b.name ? -1 : 1));

/** @param {Shared} shown @param {string[]} names @param {AbortSignal} signal @returns {Child[]} */
function folder(shown, names, signal) {
  let items = sorted(shown.items);
  let found = items;
  const rows = h("ul", { class: "lines" });
  const facts = h("span");
  const end = h("p", { class: "soft", role: "status" });
  const find = h("input", { type: "search", "aria-label": t`Search by name`, placeholder: t`Search by name`, autocomplete: "off" });
  const more = (count = AT_ONCE) => rows.append(...found.slice(rows.childElementCount, rows.childElementCount + count).map((item) => row(item, names)));
  const tell = () => (facts.textContent = shown.next ? t`${some(shown.items.length, "item")} so far…` : total(items));
  const draw = (count = AT_ONCE) => {
    const text = find.value.trim().toLowerCase();
    found = items.filter(({ name }) => name.toLowerCase().includes(text));
    rows.replaceChildren();
    more(count);
    end.textContent = found.length || !text ? "" : shown.next ? t`Loading…` : t`No matching names.`;
    tell();
  };
  draw();
  find.oninput = () => draw();
  const watch = new IntersectionObserver((seen) => seen.some((one) => one.isIntersecting) && more(), { rootMargin: "2000px" });
  watch.observe(end);
  signal.addEventListener("abort", () => watch.disconnect());
  // Reorder the rows only once, after all entries have loaded.
  const finish = async () => {
    await complete(shown, names, signal, tell);
    items = sorted(shown.items);
    draw(Math.max(AT_ONCE, rows.childElementCount));
  };
  if (shown.next) finish().catch((error) => isAbort(error) || (facts.textContent = t`The list is incomplete. Reload the page.`));
  return [
    head(names, shown.title, facts, items.length ? t`Download all` : ""),
    items.length > MANY && h("div", { class: "field" }, find),
    items.length ? h("div", { class: "card" }, rows) : h("p", { class: "soft" }, t`This folder is empty.`),
    end,
  ];
}

/** Summarizes a folder, such as "8 files, 212 MB", as far as the node has counted. @param {Item[]} items */
function total(items) {
  const isWhole = items.every((item) => item.entry_type !== FOLDER || item.files !== null);
  const files = items.reduce((sum, item) => sum + (item.entry_type === FOLDER ? (item.files ?? 0) : 1), 0);
  const bytes = items.reduce((sum, item) => sum + (item.size ?? 0), 0);
  return isWhole ? `${some(files, "file")}, ${size(bytes)}` : some(items.length, "item");
}

/** @param {Item} item @param {string[]} names where it is */
function row(item, names) {
  const { name, files, size: bytes } = item;
  const isFolder = item.entry_type === FOLDER;
  const path = [...names, name];
  const drawing = icon(iconOf(item));
  if (isFolder) drawing.classList.add("folder");
  return h(
    "li",
    null,
    drawing,
    h(
      "a",
      { class: "grow", href: place(path), "data-inside": true },
      h("strong", { class: "clip", dir: "auto" }, visible(name)),
      isFolder && files !== null && h("small", null, some(files, "file")),
    ),
    !isFolder && h("span", { class: "size" }, size(bytes)),
    h(
      "button",
      { class: "quiet only-icon", "aria-label": t`Download ${visible(name)}`, onclick: doing(() => download(path)) },
      icon("download"),
    ),
  );
}

/** @param {Shared} shown @param {string[]} names @param {AbortSignal} signal @returns {Promise<Child[]>} */
async function file(shown, names, signal) {
  const [item] = shown.items;
  const type = item.content_type ?? "";
  const url = `${place(names)}?preview=1`;
  const seen = shown.has_previews && (await preview({ url, name: item.name, type, size: item.size ?? 0 }, signal));
  const facts = [size(item.size), item.mtime ? date(item.mtime) : ""].filter(Boolean).join(", ");
  return [
    head(names, names.length ? item.name : shown.title, facts, t`Download`),
    seen ? h("figure", { class: "preview" }, seen) : h("p", { class: "soft" }, t`No preview is available, but you can download the file.`),
    names.length > 0 && later(others(names, signal)),
  ];
}

/**
 * A placeholder for pending content, so a file is shown without waiting for its large folder to load.
 *
 * @param {Promise<HTMLElement>} coming
 */
function later(coming) {
  const gap = h("div");
  coming.then((part) => gap.append(part), () => {});
  return gap;
}

/** Builds the links to the previous and next files. @param {string[]} names @param {AbortSignal} signal */
async function others(names, signal) {
  const above = names.slice(0, -1);
  const shown = await shared(above);
  await complete(shown, above, signal);
  const files = sorted(shown.items).filter((one) => one.entry_type !== FOLDER);
  const at = files.findIndex((one) => one.name === names.at(-1));
  const way = (/** @type {Item | undefined} */ one, /** @type {"back" | "next"} */ side) => {
    if (!one) return h("span");
    const text = h("span", { class: "clip", dir: "auto" }, visible(one.name));
    const parts = side === "back" ? [icon("back"), text] : [text, icon("next")];
    return h("a", { class: "button quiet", href: place([...above, one.name]), "data-inside": true }, ...parts);
  };
  return h("nav", { class: "row turn", "aria-label": t`Other files` }, way(files[at - 1], "back"), way(files[at + 1], "next"));
}

/** @param {string[]} names @param {string} title @param {Child} facts @param {string} verb of the button; empty for none */
function head(names, title, facts, verb) {
  const above = names.slice(0, -1);
  const back = h("a", { class: "way-back", href: place(above), "data-inside": true }, icon("back"), visible(above.at(-1) ?? t`All files`));
  const button = h("button", { class: "primary", onclick: doing(() => download(names)) }, icon("download"), verb);
  return h(
    "div",
    { class: "page-head" },
    h("div", null, names.length > 0 && back, h("h1", { dir: "auto" }, visible(names.at(-1) ?? title)), h("p", { class: "soft" }, facts)),
    verb && button,
  );
}
