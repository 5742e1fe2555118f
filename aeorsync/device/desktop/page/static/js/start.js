/** The start page: all folders with their state, or a welcome for a computer that has none. */
import { ApiError, asSentence } from "/console/js/parts/api.js";
import { cardSection, emptyState, pageHeading } from "/console/js/parts/components.js";
import { formField } from "/console/js/parts/dialogs.js";
import { h, insteadOfDefault, repeatWhileVisible, replaceContent, replaceContentIfChanged, requireElement, smallText } from "/console/js/parts/dom.js";
import { formatCount, formatNumber, formatRelativeTime } from "/console/js/parts/formatting.js";
import { icon } from "/console/js/parts/icons.js";
import { showNotice, withBusyButton } from "/console/js/parts/notices.js";
import { t } from "/console/js/parts/translation.js";
import { folderCard, pauseButton, privateFolderNote } from "./folder-card.js";
import { openInvitationDialog, welcomeCard } from "./invitation.js";
import { CHANGED_EVENT, callPage, hasToken, isLink, redeemLink } from "./session.js";

/** @typedef {import("./types.js").Overview} Overview */

const POLL_INTERVAL_MS = 2000;

const main = requireElement("#main");
const heading = h("div");
const banners = h("div", { class: "desktop-banners" });
const limitInput = h("input", { type: "number", min: 1, max: 100_000_000, placeholder: t`unlimited` });
const limitCard = bandwidthLimitCard();
const welcome = welcomeCard();
/** The container of each folder's card, so that a change in one folder redraws no other. @type {Map<string, HTMLElement>} */
const cards = new Map();
let shownLimit = 0;
let lastSent = 0;
let lastShown = 0;

function bandwidthLimitCard() {
  const save = withBusyButton(async () => {
    const limit = Number(limitInput.value);
    await callPage("PUT", "bandwidth-limit", null, { kilobytes_per_second: limit });
    showNotice(limit ? t`Syncing is limited to ${formatNumber(limit)} kB/s.` : t`Syncing is not limited.`);
  });
  const form = h(
    "form",
    { class: "row bandwidth-limit", onsubmit: insteadOfDefault(save) },
    formField(t`Kilobytes per second`, limitInput),
    h("button", { type: "submit" }, t`Save`),
    smallText(t`Applies to the uploads and downloads of all folders together. Leave it empty for no limit.`),
  );
  return cardSection(t`Bandwidth limit`, [], form);
}

/** Replaces the page's parts only if they differ, which keeps the focus and typed text. @param {HTMLElement[]} parts */
function showParts(parts) {
  if (parts.length !== main.children.length || parts.some((part, index) => main.children[index] !== part)) replaceContent(main, parts);
}

/** @param {import("./types.js").AttentionList} list */
function attentionBanners({ reported_by: url, items, is_current: isCurrent, received_at: receivedAt }) {
  const source = isCurrent ? t`Reported by ${url}` : t`Reported by ${url}, ${formatRelativeTime(receivedAt)}`;
  return items.map(({ text, command }) => {
    const details = h("span", null, h("span", null, text), command && h("code", null, command), smallText(source));
    return h("p", { class: "hint server-warning", role: "status" }, icon("alert"), details);
  });
}

/** @param {Overview} overview */
function draw({ folders, attention, settings_problem: settingsProblem, bandwidth_limit: limit }) {
  if (!folders.length && !settingsProblem) return showParts([welcome]);
  const isAllPaused = folders.every(({ pause }) => pause);
  const actions = [
    folders.length > 1 && pauseButton(null, isAllPaused ? t`Resume all` : t`Pause all`, isAllPaused),
    h("button", { class: "primary", "data-key": "add", onclick: openInvitationDialog }, icon("plus"), t`Add folder`),
  ];
  replaceContentIfChanged(heading, pageHeading(t`Folders`, actions, t`${formatCount(folders.length, "folder")} on this computer`));
  replaceContentIfChanged(
    banners,
    settingsProblem && h("p", { class: "hint", role: "alert" }, icon("alert"), t`The settings have an error: ${asSentence(settingsProblem)}`),
    ...attention.flatMap(attentionBanners),
    location.search === "?private" && h("p", { class: "hint", role: "status" }, icon("lock"), h("span", null, privateFolderNote())),
  );
  if (limit !== shownLimit) limitInput.value = limit ? String(limit) : "";
  shownLimit = limit;
  const containers = folders.map((folder) => {
    const container = cards.get(folder.id) ?? h("div");
    cards.set(folder.id, container);
    replaceContentIfChanged(container, folderCard(folder));
    return container;
  });
  showParts([heading, banners, ...containers, limitCard]);
}

/** Replaces the folders, so that an old state is never shown as the current one. @param {unknown} error */
function drawFailure(error) {
  const status = error instanceof ApiError ? error.status : null;
  const title = status === 0 ? t`The desktop app is not running` : t`This page cannot show your folders`;
  const text = status === 0 ? t`This does not affect syncing. To open a new page, start aeorsync from your applications menu.` : /** @type {Error} */ (error).message;
  replaceContentIfChanged(main, h("h1", { class: "unseen" }, t`Folders`), emptyState(status === 401 ? "lock" : "alert", title, text));
}

async function refresh() {
  const number = (lastSent += 1);
  const result = await callPage("GET", "overview").catch((error) => error);
  if (number < lastShown) return;
  lastShown = number;
  if (result instanceof Error) drawFailure(result);
  else draw(result);
}

async function start() {
  if (isLink()) {
    const destination = await redeemLink();
    if (destination !== "/") return location.replace(destination);
  }
  if (!hasToken()) throw new ApiError(401, "", t`You are not signed in. Open aeorsync from its tray icon or your applications menu.`);
  addEventListener(CHANGED_EVENT, refresh);
  document.addEventListener("visibilitychange", () => document.hidden || refresh());
  repeatWhileVisible(POLL_INTERVAL_MS, new AbortController().signal, refresh);
  await refresh();
}

addEventListener("hashchange", () => isLink() && location.reload());
start().catch(drawFailure);
