/** The page that lists what needs the user's attention, and what to do about each entry. */
import { refreshAttention, watchAttention } from "../parts/attention.js";
import { cardSection, emptyState, pageHeading } from "../parts/components.js";
import { copyableText } from "../parts/dialogs.js";
import { h, quietLinkButton, replaceContent } from "../parts/dom.js";
import { busyButton, showError } from "../parts/notices.js";
import { t } from "../parts/translation.js";
import { suspensionsSection } from "./suspensions.js";

/** @typedef {import("../parts/attention.js").AttentionItem} AttentionItem */

export const title = t`Needs attention`;

/** The heading of each kind of entry, and the page that has more about it. @type {Record<string, {heading: string, href?: string}>} */
const KINDS = {
  backup: { heading: t`Backup` },
  copies: { heading: t`Copies of your files`, href: "#/at-risk" },
  damage: { heading: t`Damaged data`, href: "#/upkeep" },
  disk: { heading: t`Disk`, href: "#/upkeep" },
  node: { heading: t`Nodes`, href: "#/cluster" },
  certificate: { heading: t`Public address`, href: "#/server" },
  policy: { heading: t`Folder policies` },
  waiting: { heading: t`Suspended access` },
  missing: { heading: t`A shared item is gone` },
};

/** @param {HTMLElement} main @param {unknown} _ @param {AbortSignal} signal */
export async function show(main, _, signal) {
  const entriesArea = h("div");
  const suspensionsArea = h("div");
  replaceContent(
    main,
    pageHeading(title, [busyButton(refreshAttention, {}, t`Check again`)], t`Each entry disappears when its cause is fixed.`),
    h("div", { class: "attention" }, entriesArea, suspensionsArea),
  );
  let shownJson = "";
  /** @param {AttentionItem[]} items */
  const draw = async (items) => {
    const json = JSON.stringify(items);
    if (json === shownJson) return;
    shownJson = json;
    const hasSuspensions = items.some(({ kind }) => kind === "suspension");
    // All suspensions are listed below, including those that the node has only counted.
    const nodeItems = hasSuspensions ? items.filter(({ kind }) => kind !== "suspension" && kind !== "more") : items;
    const nothing = emptyState("check", t`Nothing needs attention`, t`If something does, the navigation shows it on every page.`);
    replaceContent(entriesArea, items.length ? nodeItems.map(entrySection) : nothing);
    const suspensions = hasSuspensions ? await suspensionsSection(signal) : false;
    // A newer list may have been drawn during that request.
    if (json === shownJson) replaceContent(suspensionsArea, suspensions);
  };
  /** @param {unknown} error */
  const retryOnNextRefresh = (error) => {
    shownJson = "";
    showError(error);
  };
  watchAttention(signal, (items) => draw(items).catch(retryOnNextRefresh));
  await refreshAttention();
}

/** Builds the card of one entry. The node sends its text in English only. @param {AttentionItem} item */
function entrySection({ kind, text, command }) {
  const { heading, href } = KINDS[kind] ?? { heading: t`This node` };
  const explanation = h("p", { lang: "en" }, text);
  return cardSection(
    heading,
    [href && quietLinkButton(href, t`View details`)],
    h("div", { class: "stack mapping" }, explanation, command && copyableText(command, t`Command`)),
  );
}
