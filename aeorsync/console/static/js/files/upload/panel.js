/** The upload panel on every page: active, failed and previously unfinished uploads. */
import { encoded } from "../../parts/api.js";
import { bar } from "../../parts/bits.js";
import { find, h } from "../../parts/dom.js";
import { problem, say } from "../../parts/notices.js";
import { t } from "../../parts/texts.js";
import { count, list, nameOf, size, some } from "../../parts/words.js";
import { visible } from "../names.js";
import { refuseStores } from "../private.js";
import { Queue } from "./queue.js";
import { button, parcelRow, remainder } from "./row.js";
import { offerUndo } from "./replaced.js";
import { plan } from "./taken.js";
import { follow, forget, remember, unfinished } from "./unfinished.js";

/** @typedef {import("./queue.js").Parcel} Parcel @typedef {import("./unfinished.js").Kept} Kept */

const MOST_ROWS = 30;
const GONE_AFTER = 6000;
/** Milliseconds between redraws. */
const REST = 300;
const RECENT = 30_000;
const queue = new Queue(() => draw());
const isOpen = (/** @type {Parcel} */ { state }) => state === "waits" || state === "goes";
/** @param {Parcel[]} parcels @param {"size" | "sent"} what */
const sum = (parcels, what) => parcels.reduce((all, parcel) => all + parcel[what], 0);

/** The number of files that already existed. */
let same = 0;
/** Dropped items that could not be read. @type {string[]} */
let unread = [];
/** The status text shown while preparing an upload. */
let looking = "";
/** Progress samples from the last 30 seconds, used to estimate the remaining time. @type {{at: number, sent: number}[]} */
let marks = [];
let frame = 0;
let painted = -REST;
let leaving = 0;

/**
 * Uploads dropped or selected files.
 *
 * @param {string} into @param {import("./taken.js").Found[]} files @param {string[]} folders
 * @param {string[]} [closed] what this device does not let the browser read
 */
export async function upload(into, files, folders, closed = []) {
  unread.push(...closed);
  if (!files.length && !folders.length) return look("");
  if (!queue.parcels.some(isOpen)) clear(queue.parcels.filter(({ state }) => state === "done"));
  const within = (/** @type {string} */ path) => path.slice(into === "/" ? 1 : into.length + 1).split("/");
  const names = [...new Set([...files.map(({ path }) => path), ...folders].map((path) => within(path)[0]))];
  look(t`Checking for existing files…`);
  try {
    await refuseStores([...files.map(({ path }) => path), ...folders]);
    const planned = await plan(files);
    same += planned.same;
    const one = {
      into,
      names: names.slice(0, 3),
      isFolder: folders.length > 0 || files.some(({ path }) => within(path).length > 1),
      left: planned.files.length,
      bytes: planned.files.reduce((all, { file }) => all + file.size, 0),
    };
    for (const kept of unfinished())
      if (kept.into === into && kept.names.some((name) => names.includes(name))) forget(kept.id);
    follow(one);
    queue.add(one, planned.files, folders);
  } catch (error) {
    problem(error);
  } finally {
    look("");
  }
}

/** Sets the preparation status. An empty text clears it. @param {string} text */
export function look(text) {
  clearTimeout(leaving);
  leaving = 0;
  looking = text;
  draw();
}

/** Offers to resume unfinished uploads by selecting their files again. @param {(kept: Kept) => void} choose */
export function showUnfinished(choose) {
  chooseAgain = choose;
  draw();
}
/** @type {((kept: Kept) => void) | null} */
let chooseAgain = null;

/** Throttles redraws, since updating a progress bar on every frame costs more than the upload. */
function draw() {
  const now = () => {
    [frame, painted] = [0, performance.now()];
    paint();
  };
  frame ||= setTimeout(now, painted + REST - performance.now());
}

const title = h("h2");
const progress = bar(t`All uploads`, 0);
const pace = h("p", { class: "soft" });
const conflicts = h("p", { class: "hint" });
const gaps = h("p", { class: "hint", role: "alert" });
const rest = h("li", { class: "soft" });
const pause = button("pause", t`Pause uploads`, () => queue.pause());
const resume = button("play", t`Resume uploads`, () => queue.resume());
const cancel = button("close", t`Cancel all uploads`, () => queue.stop(queue.parcels.filter(isOpen)));
const close = button("close", t`Close upload panel`, () => ((unread = []), clear(queue.parcels)));
const rows = h("ul", { class: "lines" });
const panel = h(
  "section",
  { class: "card", "aria-label": t`Uploads` },
  h("header", null, title, h("div", { class: "row" }, pause, resume, cancel, close)),
  progress,
  pace,
  conflicts,
  gaps,
  rows,
);
/** @type {Map<Parcel | string, {element: HTMLElement, state?: string, update?: () => void}>} */
const drawn = new Map();

function paint() {
  const { parcels } = queue;
  const open = parcels.filter(isOpen);
  const isDone = !open.length && !looking;
  const left = chooseAgain ? unfinished() : [];
  if (!parcels.length && !looking && !same && !left.length && !unread.length) return panel.remove();
  if (!panel.isConnected) find("#uploads").append(panel);
  const stored = files(parcels.filter(({ state }) => state === "done"));
  const isPart = parcels.some(({ state }) => state === "failed");
  title.textContent =
    looking ||
    (open.length || isPart ? progressOf(stored, files(parcels), open.length > 0) : "") ||
    (parcels.length || same ? told(stored) : t`Unfinished upload`);
  progress.hidden = pace.hidden = !open.length;
  progress.value = sum(parcels, "size") ? sum(parcels, "sent") / sum(parcels, "size") : 0;
  pace.textContent = queue.trouble || (queue.isPaused ? t`Paused. Data already uploaded is kept.` : speed(parcels));
  pause.hidden = !open.length || queue.isPaused;
  resume.hidden = !open.length || !queue.isPaused;
  cancel.hidden = !open.length;
  close.hidden = !isDone || !(parcels.length || unread.length);
  const twice = parcels.flatMap((parcel) => parcel.conflicts);
  conflicts.hidden = !twice.length;
  conflicts.replaceChildren(
    t`Someone else wrote to the same path during the upload. Both versions are kept: `,
    ...twice.slice(0, 3).map((path) => h("a", { href: `#/conflicts${encoded(path)}` }, nameOf(path))),
  );
  gaps.hidden = !unread.length;
  gaps.textContent = t`Not uploaded because the browser was denied read access: ${list(unread.slice(0, 3).map((path) => visible(nameOf(path))))}${unread.length > 3 ? t`, and ${count(unread.length - 3)} more` : ""}.`;
  fill(parcels, left);
  if (isDone && parcels.length + same && !leaving) finish();
}

/** Lists failures first, then active uploads. Existing rows are reused. @param {Parcel[]} parcels @param {Kept[]} left */
function fill(parcels, left) {
  const order = ["failed", "goes", "waits", "done"];
  const shown = order.flatMap((state) => parcels.filter((parcel) => parcel.state === state)).slice(0, MOST_ROWS);
  const wanted = new Set([...shown, ...left.map(({ id }) => id)]);
  for (const [key, { element }] of drawn) if (!wanted.has(key)) (element.remove(), drawn.delete(key));
  for (const parcel of shown) {
    const old = drawn.get(parcel);
    if (old?.state === parcel.state) old.update?.();
    else {
      const acts = { stop: () => queue.stop([parcel]), again: () => queue.again(parcel) };
      const row = parcelRow(parcel, acts);
      old?.element.remove();
      drawn.set(parcel, row);
    }
  }
  for (const kept of left) {
    const acts = { choose: () => chooseAgain?.(kept), forget: () => (forget(kept.id), draw()) };
    if (!drawn.has(kept.id)) drawn.set(kept.id, { element: remainder(kept, acts) });
  }
  rest.textContent = parcels.length > shown.length ? t`and ${count(parcels.length - shown.length)} more` : "";
  const elements = [...wanted].map((key) => /** @type {HTMLElement} */ (drawn.get(key)?.element));
  if (rest.textContent) elements.push(rest);
  else rest.remove();
  for (const [at, element] of elements.entries())
    if (rows.children[at] !== element) rows.insertBefore(element, rows.children[at] ?? null);
}

/** @param {Parcel[]} parcels */
const files = (parcels) => parcels.reduce((all, parcel) => all + parcel.files.length, 0);

/** @param {number} stored @param {number} all @param {boolean} goesOn */
const progressOf = (stored, all, goesOn) =>
  goesOn && all === 1 ? t`Uploading 1 file` : t`${count(stored)} of ${some(all, "file")} uploaded`;

/** @param {number} stored */
const told = (stored) =>
  list([
    ...(stored || !same ? [t`${some(stored, "file")} uploaded`] : []),
    ...(same ? [t`${some(same, "file")} already up to date`] : []),
  ]);

/** @param {Parcel[]} parcels */
function speed(parcels) {
  const [sent, all] = [sum(parcels, "sent"), sum(parcels, "size")];
  const now = Date.now();
  marks = marks.filter(({ at }) => now - at < RECENT);
  if (!marks.length || now - marks[marks.length - 1].at > RECENT / 10) marks.push({ at: now, sent });
  const [since] = marks;
  const seconds = (now - since.at) / 1000;
  const left = ((all - sent) / (sent - since.sent)) * seconds;
  const told = left < 60 ? t`less than a minute left` : t`${some(Math.ceil(left / 60), "minute")} left`;
  return t`${size(sent)} of ${size(all)}${seconds > 3 && left >= 0 && Number.isFinite(left) ? ` · ${told}` : ""}`;
}

function finish() {
  remember();
  offerUndo(queue.parcels.flatMap(({ replaced }) => replaced.splice(0))).catch(problem);
  say(`${title.textContent}.`);
  const done = queue.parcels.filter(({ state, conflicts: twice }) => state === "done" && !twice.length);
  leaving = setTimeout(() => clear(done), GONE_AFTER);
}

/** @param {Parcel[]} parcels */
function clear(parcels) {
  same = 0;
  queue.stop([...parcels]);
}
