/** Shows the files visible to a key, by querying the node with that key. */
import { at, call } from "../parts/api.js";
import { h, refill } from "../parts/dom.js";
import { icon, iconOf } from "../parts/icons.js";
import { doing } from "../parts/notices.js";
import { t } from "../parts/texts.js";
import { folderOf, nameOf, some } from "../parts/words.js";

/** @typedef {import("../shapes.js").Entry} Entry */

const MOST = 100;

/** @param {Record<string, string>} fields that identify the key @param {string} may what it may do, in words @returns {Promise<HTMLElement>} */
export async function sight(fields, may) {
  const place = h("div", { class: "picker sight" });
  const open = async (/** @type {string} */ folder) => {
    /** @type {import("../shapes.js").Page} */
    const { items, total } = await call("GET", at(folder, { limit: MOST }), { fields });
    refill(
      place,
      h("p", null, h("strong", null, folder === "/" ? t`Can ${may}` : folder)),
      h(
        "ul",
        { class: "lines folders" },
        folder !== "/" && h("li", null, step(folderOf(folder), "back", t`Up from ${nameOf(folder)}`)),
        items.map((entry) => row(entry)),
        !items.length && h("li", { class: "soft" }, t`No files`),
        total > MOST && h("li", { class: "soft" }, t`And ${some(total - MOST, "other item")}`),
      ),
    );
  };
  const step = (
    /** @type {string} */ to,
    /** @type {import("../parts/icons.js").IconName} */ picture,
    /** @type {string} */ name,
  ) =>
    h(
      "button",
      { type: "button", class: "quiet", "data-key": to, onclick: doing(() => open(to)) },
      icon(picture),
      h("span", { class: "clip" }, name),
    );
  const row = (/** @type {Entry} */ entry) =>
    h(
      "li",
      null,
      entry.entry_type === 3
        ? step(entry.path, "files", entry.name)
        : h("span", { class: "grow row" }, icon(iconOf(entry)), h("span", { class: "clip" }, entry.name)),
    );
  await open("/");
  return place;
}
