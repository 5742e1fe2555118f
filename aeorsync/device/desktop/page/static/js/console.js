/** Starts the console for the server of the folder in the URL's query. Its requests pass through `worker.js`. */
import { PAGES } from "/console/js/pages.js";
import { SIGNED_OUT_EVENT, getJson } from "/console/js/parts/api.js";
import { emptyState } from "/console/js/parts/components.js";
import { h, linkButton, plainButton, requireElement } from "/console/js/parts/dom.js";
import { baseName } from "/console/js/parts/formatting.js";
import { icon } from "/console/js/parts/icons.js";
import { showError } from "/console/js/parts/notices.js";
import { t } from "/console/js/parts/translation.js";
import { THUMBNAIL_DATABASE } from "/console/js/session.js";
import { callPage, forgetToken, hasToken, requestHeaders } from "./session.js";

const query = new URLSearchParams(location.search);
const folderId = query.get("folder") ?? "";

async function startWorker() {
  const { serviceWorker } = navigator;
  if (!serviceWorker) throw new Error(t`This browser window does not allow service workers. Use a window that is not private.`);
  serviceWorker.onmessage = ({ ports }) => ports[0]?.postMessage(requestHeaders(folderId));
  if (serviceWorker.controller) return;
  const controlled = new Promise((resolve) => (serviceWorker.oncontrollerchange = resolve));
  await serviceWorker.register("/desktop/static/js/worker.js", { scope: "/console/" });
  (await serviceWorker.ready).active?.postMessage(null);
  await controlled;
}

/** A browser sends no token when it follows a link, so a link to a file gets a single-use URL. @param {MouseEvent} event */
async function downloadLinkedFile(event) {
  const link = event.target instanceof Element && event.target.closest("a[href]");
  if (!(link instanceof HTMLAnchorElement) || event.defaultPrevented || !link.href.startsWith(`${location.origin}/`)) return;
  if (["/", "/console/"].includes(link.pathname)) return;
  event.preventDefault();
  const { url } = await callPage("POST", "downloads", folderId, { url: link.pathname + link.search });
  h("a", { href: url, download: link.download || decodeURIComponent(baseName(link.pathname)) }).click();
}

/** Resolves once the console has drawn an element. @param {string} selector */
const whenDrawn = (selector) =>
  new Promise((resolve) => {
    const check = () => document.querySelector(selector) && (observer.disconnect(), resolve(null));
    const observer = new MutationObserver(check);
    observer.observe(document.body, { childList: true, subtree: true });
    check();
  });

async function shareRequestedPath() {
  const path = query.get("share-file") ?? query.get("share-folder");
  if (path === null) return;
  history.replaceState(null, "", `?${new URLSearchParams({ folder: folderId })}${location.hash}`);
  await whenDrawn("#main h1");
  const { openShareDialog } = await import("/console/js/access/share-dialog.js");
  await openShareDialog({ path, name: baseName(path), entry_type: query.has("share-folder") ? 3 : 2 });
}

/** @param {unknown} error */
function showFailure(error) {
  document.body.dataset.view = "sign-in";
  const actions = [linkButton("/", t`Back to folders`), plainButton(() => location.reload(), t`Try again`)];
  requireElement("#sign-in").replaceChildren(emptyState("alert", t`The server cannot be used now`, /** @type {Error} */ (error).message, ...actions));
}

async function start() {
  await startWorker();
  await getJson("/console/session");
  // These pages manage keys, which the page's server does not forward.
  for (const page of ["sharing", "devices", "approve", "settings", "keys", "attention"]) delete PAGES[page];
  await import("/console/js/main.js");
  await whenDrawn("#pages a");
  requireElement("#pages").prepend(h("a", { href: "/" }, icon("back"), h("span", null, t`Folders`)));
  await shareRequestedPath().catch(showError);
}

// The console would ask for a key, which must never be entered here.
addEventListener(SIGNED_OUT_EVENT, (event) => (event.stopImmediatePropagation(), forgetToken(), location.replace("/")));
addEventListener("click", (event) => downloadLinkedFile(event).catch(showError));
// Another program may get this port later, and with it the origin's storage.
addEventListener("pagehide", () => indexedDB.deleteDatabase(THUMBNAIL_DATABASE));
if (hasToken()) start().catch(showFailure);
else location.replace("/");
