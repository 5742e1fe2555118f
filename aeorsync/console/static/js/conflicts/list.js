/** The conflict list: folder filter, bulk actions and recently resolved conflicts. */
import { moment } from "../parts/bits.js";
import { h, refill } from "../parts/dom.js";
import { icon } from "../parts/icons.js";
import { openMenu } from "../parts/menus.js";
import { doing } from "../parts/notices.js";
import { t } from "../parts/texts.js";
import { count, folderOf, list as listed, nameOf } from "../parts/words.js";
import { visible } from "../files/names.js";
import { nodeOf, personOf } from "./names.js";
import { decisions, resolveMany, undo } from "./resolving.js";

/** @typedef {import("../shapes.js").Conflict} Conflict @typedef {import("../shapes.js").Version} Version */

const MOST_LATELY = 5;
const MOST_PEOPLE = 4;
/** The scroll position, restored when the next conflict is opened. */
let scrolled = 0;

const authorOf = (/** @type {Version} */ version) => personOf(version) ?? nodeOf(version);

/**
 * @param {string} folder whose conflicts are shown; "" for all
 * @param {(path: string, folder?: string) => string} link @param {() => unknown} changed
 * @param {(path: string) => boolean} isPrivate these cannot be chosen
 */
export function conflictList(folder, link, changed, isPrivate) {
  /** @type {Conflict[]} */
  let all = [];
  /** @type {Set<string>} */
  const chosen = new Set();
  const within = () => all.filter((item) => isIn(item.path, folder));
  const open = () => within().filter(({ path }) => !isPrivate(path));
  const rows = h("ul", { class: "lines" });
  const box = h("input", { type: "checkbox" });
  const label = h("span");
  const where = h("select", { "aria-label": t`Folder`, onchange: () => (location.hash = link("", where.value)) });
  const resolve = h("button", { "aria-haspopup": "menu" }, t`Resolve…`);
  const lately = h("section", { class: "lately", "aria-label": t`Recently resolved` });
  const element = h(
    "section",
    { class: "card list", "aria-label": t`Files in conflict` },
    h("header", null, h("label", { class: "check" }, box, label), resolve),
    h("div", { class: "within" }, where),
    rows,
    lately,
  );
  element.onscroll = () => (scrolled = element.scrollTop);
  const tally = () => {
    const items = open();
    box.checked = chosen.size > 0 && chosen.size === items.length;
    box.indeterminate = chosen.size > 0 && !box.checked;
    resolve.disabled = !chosen.size;
    label.textContent = chosen.size ? t`${count(chosen.size)} selected` : t`Select all`;
  };
  box.onchange = () => {
    chosen.clear();
    if (box.checked) for (const { path } of open()) chosen.add(path);
    for (const other of rows.querySelectorAll("input")) other.checked = box.checked && !other.disabled;
    tally();
  };
  resolve.onclick = () => {
    const them = all.filter(({ path }) => chosen.has(path));
    const go = (/** @type {(conflict: Conflict) => Version | "both"} */ choose) => () =>
      resolveMany(them, choose).finally(changed);
    const people = them
      .map(({ versions }) => versions.map(authorOf))
      .reduce((common, names) => common.filter((name) => names.filter((other) => other === name).length === 1));
    openMenu(
      resolve.getBoundingClientRect(),
      [
        { label: t`Keep both versions of each file`, icon: "copy", go: go(() => "both") },
        { label: t`Keep the current versions`, icon: "check", go: go(({ versions }) => versions[0]) },
        ...people.slice(0, MOST_PEOPLE).map((name) => ({
          label: t`Keep the versions from ${name}`,
          icon: /** @type {const} */ ("access"),
          go: go(({ versions }) => versions.find((version) => authorOf(version) === name) ?? versions[0]),
        })),
      ],
      resolve,
    );
  };
  const choose = (/** @type {string} */ path, /** @type {boolean} */ isChosen) => {
    if (isChosen) chosen.add(path);
    else chosen.delete(path);
    tally();
  };
  return {
    element,
    first: () => within()[0],
    /** @param {Conflict[]} items @param {string} shown */
    draw(items, shown) {
      all = items;
      const shownItems = within();
      for (const gone of [...chosen]) if (!shownItems.some(({ path }) => path === gone)) chosen.delete(gone);
      const folders = foldersOf(items, folder);
      where.hidden = folders.length < 2;
      refill(
        where,
        h("option", { value: "", selected: !folder }, t`All folders (${count(items.length)})`),
        folders.map(([name, size]) =>
          h("option", { value: name, selected: name === folder }, `${visible(name)} (${count(size)})`),
        ),
      );
      refill(
        rows,
        shownItems.map((item) => row(item, item.path === shown, chosen.has(item.path), link, isPrivate(item.path) ? null : choose)),
        !shownItems.length && items.length > 0 && h("li", { class: "soft" }, t`No conflicts remain in this folder.`),
      );
      refill(
        lately,
        decisions.length > 0 && h("h2", null, t`Recently resolved`),
        decisions
          .slice(0, MOST_LATELY)
          .map((decision) =>
            h(
              "div",
              null,
              h("p", null, decision.text, h("small", null, moment(decision.at))),
              h("button", { class: "quiet strong", onclick: doing(() => undo(decision).finally(changed)) }, t`Undo`),
            ),
          ),
      );
      tally();
      element.scrollTop = scrolled;
    },
  };
}

/** @param {string} path @param {string} folder */
const isIn = (path, folder) => !folder || folder === "/" || path.startsWith(`${folder}/`);

/**
 * Lists folders with conflicts, and ancestors that contain several such folders.
 *
 * @param {Conflict[]} items @param {string} chosen @returns {[string, number][]}
 */
function foldersOf(items, chosen) {
  /** @type {Map<string, number>} */
  const sizes = new Map(chosen ? [[chosen, 0]] : []);
  const own = new Set(items.map(({ path }) => folderOf(path)));
  for (const { path } of items)
    for (let folder = folderOf(path); folder !== "/"; folder = folderOf(folder))
      sizes.set(folder, (sizes.get(folder) ?? 0) + 1);
  const isTold = (/** @type {[string, number]} */ [folder, size]) => own.has(folder) || folder === chosen || size > 1;
  return [...sizes].filter(isTold).sort(([one], [other]) => (one < other ? -1 : 1));
}

/** @param {Conflict} item @param {boolean} isShown @param {boolean} isChosen @param {(path: string) => string} link @param {((path: string, isChosen: boolean) => void) | null} choose */
function row({ path, versions, created_at: at }, isShown, isChosen, link, choose) {
  const box = h("input", {
    type: "checkbox",
    checked: isChosen,
    disabled: !choose,
    "aria-label": t`Select ${visible(nameOf(path))}`,
    "data-key": `box ${path}`,
    onchange: () => choose?.(path, box.checked),
  });
  const people = [...new Set(versions.map(authorOf))];
  return h(
    "li",
    { class: isShown ? "shown" : null },
    box,
    h(
      "a",
      { class: "grow", href: link(path), "data-key": path, "aria-current": isShown ? "true" : null, title: path },
      h("strong", { class: "clip" }, visible(nameOf(path))),
      h("small", { class: "clip" }, visible(folderOf(path))),
      h("small", { class: "clip" }, moment(at), " · ", listed(people)),
    ),
    icon("next"),
  );
}
