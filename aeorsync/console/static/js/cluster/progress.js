/** Shows the progress of a running sync. */
import { bar } from "../parts/bits.js";
import { h } from "../parts/dom.js";
import { t } from "../parts/texts.js";
import { count, long, nameOf, size, some } from "../parts/words.js";

/** @typedef {import("../shapes.js").Progress} Progress */

/** Before this many milliseconds, a speed estimate is unreliable. */
const FIRST_GUESS = 2000;

/** @param {Progress} progress @param {import("../parts/dom.js").Child} [action] */
export function progress(
  { direction, files_done: done, files_total: all, bytes_done: moved, bytes_total: bytes, path, started_at: since },
  action,
) {
  const part = bytes ? moved / bytes : all ? done / all : null;
  const took = Date.now() - since;
  const speed = took > FIRST_GUESS && moved ? (moved * 1000) / took : 0;
  const left = speed && bytes ? ((bytes - moved) / speed) * 1000 : 0;
  const facts = [
    all ? t`${count(done)} of ${some(all, "file")}` : some(done, "file"),
    bytes ? t`${size(moved)} of ${size(bytes)}` : moved > 0 && size(moved),
    speed > 0 && `${size(speed)}/s`,
    left > FIRST_GUESS && t`${long(left)} left`,
  ].filter(Boolean);
  return h(
    "div",
    { class: "running" },
    bar(direction === "push" ? t`Sending` : t`Receiving`, part),
    h(
      "div",
      { class: "row" },
      h(
        "p",
        { class: "grow" },
        h("small", null, facts.join(" · ")),
        path && h("small", { class: "clip", title: path }, nameOf(path)),
      ),
      action,
    ),
  );
}
