/** The page of a public link or upload link. It relies only on its own URL. */
import { Refusal, isAbort } from "../parts/api.js";
import { find, h, refill } from "../parts/dom.js";
import { icon } from "../parts/icons.js";
import { t } from "../parts/texts.js";
import { dayOf } from "../parts/words.js";
import { visible } from "../files/names.js";
import { handIn } from "./handing-in.js";
import { below, shared } from "./link.js";
import { looked } from "./looking.js";

/** Milliseconds before the loading message appears. */
const PATIENCE = 500;

let leaving = new AbortController();

async function show() {
  leaving.abort();
  const { signal } = (leaving = new AbortController());
  const names = below();
  const waiting = setTimeout(() => signal.aborted || fill([h("p", { class: "soft", role: "status" }, t`Loading…`)]), PATIENCE);
  try {
    const shown = await shared(names);
    if (signal.aborted) return;
    document.title = visible(names.at(-1) ?? shown.title);
    const content = shown.hand_in ? handIn(shown) : await looked(shown, names, signal);
    if (!signal.aborted) fill(content, t`Available until ${dayOf(shown.expires_at)}`);
  } catch (error) {
    if (isAbort(error)) return;
    if (error instanceof Refusal && error.status === 401) fill([question()]);
    else refuse(error instanceof Refusal ? error.status : 0);
  } finally {
    clearTimeout(waiting);
  }
}

/** @param {import("../parts/dom.js").Child[]} content @param {string} [until] */
function fill(content, until = "") {
  const mark = h("img", { src: "/s/-/icon.svg", alt: "", width: 18, height: 18 });
  refill(find("#main"), ...content, h("footer", null, mark, h("span", null, location.host), h("span", null, until)));
}

/** Explains why the link cannot be shown. @param {number} status */
function refuse(status) {
  const [title, text] =
    status === 410
      ? [t`This link is no longer valid`, t`Ask the sender for a new link.`]
      : status === 404
        ? [t`Link not found`, t`The address may be incomplete, or the shared item may have been removed. Contact the sender.`]
        : status === 413
          ? [t`This folder has too many items`, t`Ask the sender for a link to a subfolder.`]
          : [t`Something went wrong`, t`Try again in a moment.`];
  document.title = title;
  fill([h("div", { class: "empty ended" }, icon("link"), h("h1", null, title), h("p", null, text))]);
}

/** Asks for the password. The node then remembers this browser for a day. */
function question() {
  document.title = t`Shared files`;
  const word = h("input", { id: "word", type: "password", autocomplete: "off", required: true, autofocus: true });
  const refused = h("p", { class: "refused", role: "alert" });
  const open = async (/** @type {Event} */ event) => {
    event.preventDefault();
    const bytes = new TextEncoder().encode(`:${word.value}`);
    try {
      await shared(below(), { Authorization: `Basic ${btoa(String.fromCharCode(...bytes))}` });
      await show();
    } catch (error) {
      if (!(error instanceof Refusal)) throw error;
      const isWrong = error.status === 401;
      refused.textContent = isWrong ? t`Incorrect password.` : error.message;
      word.select();
    }
  };
  queueMicrotask(() => word.focus());
  return h(
    "form",
    { class: "card ended password", onsubmit: open },
    h(
      "div",
      { class: "stack" },
      h("div", null, h("h1", null, t`Password required`), h("p", { class: "soft" }, t`Ask the sender of the link for the password.`)),
      h("div", { class: "field" }, h("label", { for: "word" }, t`Password`), word),
      refused,
      h("button", { class: "primary" }, t`Open`),
    ),
  );
}

document.addEventListener("click", (event) => {
  const link = event.target instanceof Element ? event.target.closest("a[data-inside]") : null;
  if (!(link instanceof HTMLAnchorElement) || event.button || event.ctrlKey || event.metaKey || event.shiftKey) return;
  event.preventDefault();
  history.pushState(null, "", link.href);
  show().then(() => scrollTo(0, 0));
});
addEventListener("popstate", show);

const state = document.body.dataset.state;
if (state === "open") show();
else if (state === "password") fill([question()]);
else refuse({ ended: 410, nothing: 404 }[state ?? ""] ?? 0);
