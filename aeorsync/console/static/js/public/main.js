/** The page of a public link or upload link. It relies only on its own URL. */
import { displayName } from "../files/names.js";
import { ApiError, hasStatus, isAbortError } from "../parts/api.js";
import { errorAlert, footerRow, formButton, h, paragraph, replaceContent, requireElement, softParagraph, stack } from "../parts/dom.js";
import { formatDay } from "../parts/formatting.js";
import { icon } from "../parts/icons.js";
import { t } from "../parts/translation.js";
import { sharedItemPage } from "./download-page.js";
import { PROXY_PREFIX, currentPathSegments, fetchSharedListing } from "./link.js";
import { uploadLinkPage } from "./upload-page.js";

/** Milliseconds before the loading message appears. */
const LOADING_MESSAGE_DELAY_MS = 500;

let pageController = new AbortController();
let shownPath = location.pathname;

async function showCurrentPath() {
  pageController.abort();
  const { signal } = (pageController = new AbortController());
  shownPath = location.pathname;
  const names = currentPathSegments();
  const loadingTimer = setTimeout(() => signal.aborted || renderPage([h("p", { class: "soft", role: "status" }, t`Loading…`)]), LOADING_MESSAGE_DELAY_MS);
  try {
    const listing = await fetchSharedListing(names);
    if (signal.aborted) return;
    document.title = displayName(names.at(-1) ?? listing.title);
    const content = listing.hand_in ? uploadLinkPage(listing) : await sharedItemPage(listing, names, signal);
    if (!signal.aborted) renderPage(content, t`Available until ${formatDay(listing.expires_at)}`);
  } catch (error) {
    if (isAbortError(error)) return;
    if (hasStatus(error, 401)) renderPage([passwordForm()]);
    else showLinkError(error instanceof ApiError ? error.status : 0);
  } finally {
    clearTimeout(loadingTimer);
  }
}

/** @param {import("../parts/dom.js").Child[]} content @param {string} [until] */
function renderPage(content, until = "") {
  const logo = h("img", { src: `${PROXY_PREFIX}/s/-/icon.svg`, alt: "", width: 18, height: 18 });
  replaceContent(requireElement("#main"), content, footerRow(logo, h("span", null, location.host), h("span", null, until)));
}

/** Explains why the link cannot be shown. @param {number} status */
function showLinkError(status) {
  const [title, text] =
    status === 410
      ? [t`This link is no longer valid`, t`Ask the sender for a new link.`]
      : status === 404
        ? [t`Link not found`, t`The address may be incomplete, or the shared item may have been removed. Contact the sender.`]
        : status === 413
          ? [t`This folder has too many items`, t`Ask the sender for a link to a subfolder.`]
          : [t`Something went wrong`, t`Try again in a moment.`];
  document.title = title;
  renderPage([h("div", { class: "empty ended" }, icon("link"), h("h1", null, title), paragraph(text))]);
}

/** Asks for the password. The node then remembers this browser for a day. */
function passwordForm() {
  document.title = t`Shared files`;
  const passwordInput = h("input", { id: "word", type: "password", autocomplete: "off", required: true, autofocus: true });
  const errorMessage = errorAlert();
  const open = async (/** @type {Event} */ event) => {
    event.preventDefault();
    const bytes = new TextEncoder().encode(`:${passwordInput.value}`);
    try {
      await fetchSharedListing(currentPathSegments(), { Authorization: `Basic ${btoa(String.fromCharCode(...bytes))}` });
      await showCurrentPath();
    } catch (error) {
      if (!(error instanceof ApiError)) throw error;
      const isWrong = error.status === 401;
      errorMessage.textContent = isWrong ? t`Incorrect password.` : error.message;
      passwordInput.select();
    }
  };
  queueMicrotask(() => passwordInput.focus());
  return h(
    "form",
    { class: "card ended password", onsubmit: open },
    stack(
      h("div", null, h("h1", null, t`Password required`), softParagraph(t`Ask the sender of the link for the password.`)),
      h("div", { class: "field" }, h("label", { for: "word" }, t`Password`), passwordInput),
      errorMessage,
      formButton(t`Open`),
    ),
  );
}

document.addEventListener("click", (event) => {
  const link = event.target instanceof Element ? event.target.closest("a[data-inside]") : null;
  if (!(link instanceof HTMLAnchorElement) || event.defaultPrevented || event.button || event.ctrlKey || event.metaKey || event.shiftKey) return;
  event.preventDefault();
  history.pushState(null, "", link.href);
  showCurrentPath().then(() => (scrollTo(0, 0), document.querySelector("h1")?.focus()));
});
// Closing the image viewer also goes back, but to the same path.
addEventListener("popstate", () => location.pathname !== shownPath && showCurrentPath());

const state = document.body.dataset.state;
if (state === "open") showCurrentPath();
else if (state === "password") renderPage([passwordForm()]);
else showLinkError({ ended: 410, nothing: 404 }[state ?? ""] ?? 0);
