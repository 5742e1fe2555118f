/** Searches existing and deleted files by part of their name, and lists their versions near a date. */
import { may } from "../files/actions.js";
import { folderPicker } from "../files/folders.js";
import { visible } from "../files/names.js";
import { get } from "../parts/api.js";
import { empty, heading, moment, section } from "../parts/bits.js";
import { field, form } from "../parts/dialogs.js";
import { h, refill } from "../parts/dom.js";
import { icon, iconOf } from "../parts/icons.js";
import { gathered, listen } from "../parts/live.js";
import { doing, problem } from "../parts/notices.js";
import { t } from "../parts/texts.js";
import { date, folderOf, nameOf, size, some } from "../parts/words.js";
import { bringBack, mayReturn } from "./bringing-back.js";
import { fate } from "./file.js";
import { historyLink, momentLink, timelineLink } from "./links.js";
import { pastOf } from "./past.js";

/** @typedef {import("../shapes.js").Entry} Entry @typedef {import("./past.js").Old} Old */
/** @typedef {{path: string, entry_type: number, deleted_at: number}} Gone */

const DAY = 86_400_000;
const MOST = 20;
const VERSIONS = 3;
const NOTHING = t`Try a shorter part of the name, or browse the history of the folder that contained the file.`;

/** @param {HTMLElement} main @param {URLSearchParams} query @param {AbortSignal} signal */
export async function showQuestion(main, query, signal) {
  const [name, day] = [query.get("name") ?? "", query.get("day") ?? ""];
  const ask = (/** @type {SubmitEvent} */ event) => {
    event.preventDefault();
    const given = new FormData(/** @type {HTMLFormElement} */ (event.currentTarget));
    const asked = new URLSearchParams({ name: String(given.get("name")).trim(), day: String(given.get("day")) });
    location.hash = `#/history?${asked}`;
  };
  const today = new Date().toLocaleDateString("sv"); // in the date input's format
  const plain = { autocomplete: "off", spellcheck: "false" };
  const place = h("div");
  refill(
    main,
    heading(
      t`Find a lost file`,
      [h("button", { onclick: chooseFolder }, icon("files"), t`Restore a folder`)],
      t`Deleted files and previous versions are kept for a limited time.`,
    ),
    h(
      "form",
      { class: "card asked", onsubmit: ask, role: "search" },
      field(t`File name or part of it`, h("input", { name: "name", required: true, value: name, ...plain })),
      field(t`Date (optional)`, h("input", { name: "day", type: "date", value: day, max: today })),
      h("button", { class: "primary", type: "submit" }, icon("search"), t`Search`),
    ),
    place,
  );
  if (!name) return;
  const begin = day ? new Date(`${day}T00:00`).getTime() : NaN;
  /** @type {Set<string>} */
  let shown = new Set();
  const draw = async () => {
    /** @type {[{items: Gone[], total: number}, {items: Entry[], next: string | null}]} */
    const [gone, there] = await Promise.all([
      get(`/files/deleted?${new URLSearchParams({ path: "/", name, limit: String(MOST) })}`, signal),
      get(`/files?${new URLSearchParams({ name, after: "", limit: String(MOST) })}`, signal),
    ]);
    const all = [...gone.items, ...there.items];
    shown = new Set(all.map(({ path }) => path));
    const rows = await Promise.all(all.map((one) => row(one, begin, signal)));
    const group = (/** @type {string} */ title, /** @type {HTMLElement[]} */ found, /** @type {boolean} */ hasMore) =>
      found.length > 0 &&
      section(
        title,
        [],
        h("ul", { class: "lines missing" }, found),
        hasMore && h("p", { class: "soft" }, t`There are more results. Enter more of the name to narrow the search.`),
      );
    refill(
      place,
      h("p", { class: "unseen", role: "status" }, some(all.length, "match", "matches")),
      group(t`Deleted`, rows.slice(0, gone.items.length), gone.total > MOST),
      group(t`Existing files`, rows.slice(gone.items.length), !!there.next),
      !all.length && empty("search", t`No results for “${name}”`, NOTHING),
    );
  };
  const soon = gathered(500, () => draw().catch(problem));
  listen(signal, ({ payload }) => payload.entries?.some((/** @type {Entry} */ { path }) => shown.has(path)) && soon());
  await draw();
}

function chooseFolder() {
  const picker = folderPicker("/");
  form(t`Select a folder`, [picker.element], t`Show history`, async () => {
    location.hash = timelineLink(picker.path());
  });
}

/** @param {Gone | Entry} one @param {number} day when it began; NaN for any @param {AbortSignal} signal */
async function row(one, day, signal) {
  const { path, entry_type: type } = one;
  const end = "deleted_at" in one ? one.deleted_at : Infinity;
  // The item was last complete just before its deletion.
  const at = Math.min(day ? day + DAY - 1 : Infinity, end - 1, Date.now() - 1);
  const isFolder = type === 3;
  const content = isFolder
    ? h("a", { class: "button", href: momentLink(path, at) }, t`As it was ${date(at)}`)
    : await versions(one, day, signal);
  return h(
    "li",
    null,
    icon(iconOf({ entry_type: type, content_type: "content_type" in one ? one.content_type : null })),
    h(
      "div",
      { class: "grow" },
      h(
        "a",
        { href: isFolder ? momentLink(path, at) : historyLink(path) },
        h("strong", { class: "clip", dir: "auto" }, visible(nameOf(path))),
      ),
      h(
        "small",
        { class: "clip" },
        h("bdi", null, folderOf(path) === "/" ? t`All files` : folderOf(path)),
        end < Infinity && [t` · deleted `, moment(end)],
      ),
      content,
    ),
  );
}

/**
 * Lists a file's versions that existed on a day, or were closest to it.
 *
 * @param {Gone | Entry} one @param {number} day @param {AbortSignal} signal
 */
async function versions(one, day, signal) {
  const { path } = one;
  const { now, olds } = await pastOf(path, signal);
  const all = now ? [now, ...olds] : olds;
  const away = (/** @type {Old} */ { written, until }) => (day ? Math.max(0, written - (day + DAY), day - until) : 0);
  const near = [...all].sort((a, b) => away(a) - away(b)).slice(0, VERSIONS);
  const mayWrite = "deleted_at" in one || may(one, "u");
  const rows = all.filter((old) => near.includes(old)).map((old) => version(path, old, mayWrite));
  const rest = all.length - rows.length;
  return h(
    "ul",
    { class: "near" },
    rows,
    rest > 0 && h("li", null, h("a", { href: historyLink(path) }, `${some(rest, "more version")}`)),
  );
}

/** @param {string} path @param {Old} old @param {boolean} mayWrite */
function version(path, old, mayWrite) {
  const of = `${nameOf(path)}, ${date(old.written)}`;
  return h(
    "li",
    null,
    h(
      "span",
      { class: "grow" },
      moment(old.written),
      h("small", null, `${size(old.size)} · `, old.end === "now" ? t`current version` : fate(old)),
    ),
    h(
      "div",
      { class: "row" },
      h("a", { class: "button quiet", href: historyLink(path, old.version), "aria-label": t`View ${of}` }, t`View`),
      mayWrite &&
        mayReturn(old) &&
        h("button", { onclick: doing(() => bringBack(path, old)), "aria-label": t`Restore ${of}` }, t`Restore`),
    ),
  );
}
