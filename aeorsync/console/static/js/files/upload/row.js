/** A row of the upload panel: one file, a batch of small files, or an unfinished upload. */
import { bar } from "../../parts/bits.js";
import { h } from "../../parts/dom.js";
import { icon } from "../../parts/icons.js";
import { t } from "../../parts/texts.js";
import { count, list, nameOf, size, some } from "../../parts/words.js";
import { visible } from "../names.js";

/** @typedef {import("./queue.js").Parcel} Parcel @typedef {import("./unfinished.js").Kept} Kept */

/** @param {import("../../parts/icons.js").IconName} picture @param {string} label @param {() => void} onclick */
export const button = (picture, label, onclick) =>
  h("button", { class: "quiet only-icon", "aria-label": label, title: label, onclick }, icon(picture));

/**
 * Rebuilds the row only when its state changes, because replacing a button during a click loses the click.
 *
 * @param {Parcel} parcel @param {{stop: () => void, again: () => void}} acts
 * @returns {{element: HTMLElement, state: string, update: () => void}}
 */
export function parcelRow(parcel, acts) {
  const { files, folders, state, size: all } = parcel;
  const more = files.length + folders.length - 1;
  const first = visible(nameOf(files[0]?.path ?? folders[0]));
  const name = more ? t`${first} and ${count(more)} more` : first;
  const progress = state === "goes" ? bar(t`Upload of ${name}`, null) : null;
  const line = h("small", { class: state === "failed" ? "refused" : "clip" });
  const update = () => {
    if (progress && all) progress.value = parcel.sent / all;
    line.textContent = {
      waits: t`Queued · ${size(all)}`,
      goes: parcel.sent < all ? t`${size(parcel.sent)} of ${size(all)}` : t`Saving…`,
      done: t`Uploaded · ${size(all)}`,
      failed: parcel.problem,
    }[state];
  };
  update();
  const element = h(
    "li",
    { class: state },
    icon(state === "done" ? "check" : state === "failed" ? "alert" : "upload"),
    h("div", { class: "grow" }, h("strong", { class: "clip", dir: "auto", title: name }, name), progress, line),
    state === "failed" && h("button", { "aria-label": t`Retry ${name}`, onclick: acts.again }, t`Retry`),
    state !== "done" && button("close", t`Cancel upload of ${name}`, acts.stop),
  );
  return { element, state, update };
}

/** @param {Kept} kept @param {{choose: () => void, forget: () => void}} acts */
export const remainder = (kept, acts) =>
  h(
    "li",
    { class: "remainder" },
    icon("alert"),
    h(
      "div",
      { class: "grow" },
      h("strong", { dir: "auto" }, t`${list(kept.names.map(visible))} did not finish uploading`),
      h(
        "small",
        null,
        t`${some(kept.left, "file")} (${size(kept.bytes)}) not yet uploaded to ${nameOf(kept.into) || t`all files`}. Select the same files to resume. Data already on the node is not uploaded again.`,
      ),
      h(
        "div",
        { class: "row" },
        h("button", { class: "primary", onclick: acts.choose }, t`Select again`),
        h("button", { class: "quiet", onclick: acts.forget }, t`Dismiss`),
      ),
    ),
  );
