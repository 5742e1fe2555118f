/** A conflict between a file and a folder with the same name. Renaming the file keeps both. */
import { encodePath, fileUrl, getJson } from "../parts/api.js";
import { h, linkButton, paragraph, softParagraph, subheading } from "../parts/dom.js";
import { baseName, formatCount, formatSize } from "../parts/formatting.js";
import { icon } from "../parts/icons.js";
import { busyButton } from "../parts/notices.js";
import { t } from "../parts/translation.js";
import { keepBothVersions } from "./resolve.js";

/** @typedef {import("../api-types.js").Conflict} Conflict */

const MAX_LISTED_ITEMS = 4;

/** @param {Conflict} conflict @param {boolean} canResolve @param {AbortSignal} signal @returns {Promise<(HTMLElement | false)[]>} */
export async function fileAndFolderConflictView(conflict, canResolve, signal) {
  const { path, versions } = conflict;
  /** @type {import("../api-types.js").ListingPage} */
  const { items, total } = await getJson(`${fileUrl(path)}/?limit=${MAX_LISTED_ITEMS}`, signal);
  const file = versions.find(({ kind }) => kind !== "directory");
  const inside = t`Contains ${formatCount(total, "item")}: ${items.map(({ name }) => name).join(", ")}`;
  return [
    canResolve && h(
      "div",
      { class: "combine" },
      icon("conflicts"),
      paragraph(t`You can keep both by renaming the file.`),
      busyButton(() => keepBothVersions(conflict), { class: "primary", "data-key": "both" }, t`Keep both and rename the file`),
    ),
    h(
      "div",
      { class: "beside" },
      h(
        "section",
        { class: "version left", "aria-label": t`The file` },
        h("div", null, subheading(t`The file`), softParagraph(formatSize(file?.size))),
        h("a", { class: "button", href: file?.href, download: baseName(path) }, icon("download"), t`Download`),
      ),
      h(
        "section",
        { class: "version right", "aria-label": t`The folder` },
        h("div", null, subheading(t`The folder`), softParagraph(inside + (total > MAX_LISTED_ITEMS ? "…" : ""))),
        linkButton(`#/files${encodePath(path)}`, t`Open`),
      ),
    ),
  ];
}
