/** The page that lists the files with too few confirmed copies. */
import { displayName } from "../files/names.js";
import { getJson } from "../parts/api.js";
import { pageHeading } from "../parts/components.js";
import { h, isolatedText, lineList, listItem, paragraph, replaceContent, titleAndDetail } from "../parts/dom.js";
import { formatList, formatSize } from "../parts/formatting.js";
import { busyButton } from "../parts/notices.js";
import { t } from "../parts/translation.js";

/** @typedef {import("../api-types.js").FileAtRisk} FileAtRisk */

export const title = t`Files at risk`;

/** @param {HTMLElement} main @param {unknown} _ @param {AbortSignal} signal */
export async function show(main, _, signal) {
  /** @type {import("../api-types.js").Safety} */
  const { answer } = await getJson("/sync/safety", signal);
  const list = lineList();
  const card = h("section", { class: "card at-risk", hidden: true }, list);
  const footer = h("div", { class: "stack" });
  // An empty list alone would pass for good news while a node does not report.
  replaceContent(main, pageHeading(title, [], h("span", { lang: "en" }, answer)), card, footer);

  /** @param {string | null} after @returns {Promise<void>} */
  const showPage = async (after) => {
    const query = after === null ? "" : `?after=${encodeURIComponent(after)}`;
    /** @type {{items: FileAtRisk[], next: string | null, more_on: string | null}} */
    const { items, next, more_on: other } = await getJson(`/sync/safety/files${query}`, signal);
    if (!items.length && next !== null) return showPage(next);
    list.append(...items.map(fileRow));
    card.hidden = !list.children.length;
    replaceContent(
      footer,
      next !== null && paragraph(busyButton(() => showPage(next), { "data-key": "more" }, t`Show more`)),
      other && paragraph(t`${other} has files at risk that this node does not know. Open its console to see them.`),
    );
  };
  await showPage(null);
}

/** @param {FileAtRisk} file */
function fileRow({ path, size, holders, wanted }) {
  const copies = holders.length ? t`${holders.length} of ${wanted} copies, on ${formatList(holders)}` : t`No server reports a copy`;
  return listItem(titleAndDetail(isolatedText(displayName(path)), `${formatSize(size)} · ${copies}`));
}
