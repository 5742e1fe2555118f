/** The conflict list: folder filter, bulk actions and recently resolved conflicts. */
import { displayName, fileName } from "../files/names.js";
import { relativeTime } from "../parts/components.js";
import { checkboxField, checkboxInput, clippedDetail, clippedTitle, h, lineList, listNote, paragraph, replaceContent, selectOption, smallText } from "../parts/dom.js";
import { formatList, formatNumber, parentPath } from "../parts/formatting.js";
import { icon } from "../parts/icons.js";
import { menuItem, openMenu } from "../parts/menus.js";
import { busyButton } from "../parts/notices.js";
import { t } from "../parts/translation.js";
import { recentResolutions, resolveConflicts, undoResolution } from "./resolve.js";
import { writerName } from "./version-names.js";

/** @typedef {import("../api-types.js").Conflict} Conflict @typedef {import("../api-types.js").Version} Version */

const MAX_RECENT_RESOLUTIONS = 5;
const MAX_AUTHOR_OPTIONS = 4;
/** The scroll position, restored when the next conflict is opened. */
let savedScrollTop = 0;

/**
 * @param {string} folder the folder whose conflicts are shown, or "" for all folders
 * @param {(path: string, folder?: string) => string} link @param {() => unknown} onChanged
 * @param {(path: string) => boolean} isLocked whether a conflict cannot be resolved here, and therefore not be selected
 */
export function conflictList(folder, link, onChanged, isLocked) {
  /** @type {Conflict[]} */
  let all = [];
  /** @type {Set<string>} */
  const selected = new Set();
  const conflictsInFolder = () => all.filter((item) => isInFolder(item.path, folder));
  const selectableConflicts = () => conflictsInFolder().filter(({ path }) => !isLocked(path));
  const rows = lineList();
  const box = checkboxInput();
  const label = h("span");
  const folderSelect = h("select", { "aria-label": t`Folder`, onchange: () => (location.hash = link("", folderSelect.value)) });
  const resolve = h("button", { "aria-haspopup": "menu" }, t`Resolve…`);
  const recentSection = h("section", { class: "lately", "aria-label": t`Recently resolved` });
  const element = h(
    "section",
    { class: "card list", "aria-label": t`Files in conflict` },
    h("header", null, checkboxField(box, label), resolve),
    h("div", { class: "within" }, folderSelect),
    rows,
    recentSection,
  );
  element.onscroll = () => (savedScrollTop = element.scrollTop);
  const updateSelectionControls = () => {
    const items = selectableConflicts();
    box.checked = selected.size > 0 && selected.size === items.length;
    box.indeterminate = selected.size > 0 && !box.checked;
    resolve.disabled = !selected.size;
    label.textContent = selected.size ? t`${formatNumber(selected.size)} selected` : t`Select all`;
  };
  box.onchange = () => {
    selected.clear();
    if (box.checked) for (const { path } of selectableConflicts()) selected.add(path);
    for (const other of rows.querySelectorAll("input")) other.checked = box.checked && !other.disabled;
    updateSelectionControls();
  };
  resolve.onclick = () => {
    const selectedConflicts = all.filter(({ path }) => selected.has(path));
    const resolveWith = (/** @type {(conflict: Conflict) => Version | "both"} */ choose) => () =>
      resolveConflicts(selectedConflicts, choose).finally(onChanged);
    const people = selectedConflicts
      .map(({ versions }) => versions.map(writerName))
      .reduce((common, names) => common.filter((name) => names.filter((other) => other === name).length === 1));
    openMenu(
      resolve.getBoundingClientRect(),
      [
        menuItem("copy", t`Keep both versions of each file`, resolveWith(() => "both")),
        menuItem("check", t`Keep the current versions`, resolveWith(({ versions }) => versions[0])),
        ...people.slice(0, MAX_AUTHOR_OPTIONS).map((name) => menuItem(
          "access",
          t`Keep the versions from ${name}`,
          resolveWith(({ versions }) => versions.find((version) => writerName(version) === name) ?? versions[0]),
        )),
      ],
      resolve,
    );
  };
  const choose = (/** @type {string} */ path, /** @type {boolean} */ isSelected) => {
    if (isSelected) selected.add(path);
    else selected.delete(path);
    updateSelectionControls();
  };
  return {
    element,
    first: () => conflictsInFolder()[0],
    /** @param {Conflict[]} items @param {string} shown */
    draw(items, shown) {
      all = items;
      const shownItems = conflictsInFolder();
      for (const gone of [...selected]) if (!shownItems.some(({ path }) => path === gone)) selected.delete(gone);
      const folders = countConflictsByFolder(items, folder);
      folderSelect.hidden = folders.length < 2;
      replaceContent(
        folderSelect,
        selectOption("", t`All folders (${formatNumber(items.length)})`, !folder),
        folders.map(([name, size]) =>
          selectOption(name, `${displayName(name)} (${formatNumber(size)})`, name === folder),
        ),
      );
      replaceContent(
        rows,
        shownItems.map((item) => conflictRow(item, item.path === shown, selected.has(item.path), link, isLocked(item.path) ? null : choose)),
        !shownItems.length && items.length > 0 && listNote(t`No conflicts remain in this folder.`),
      );
      replaceContent(
        recentSection,
        recentResolutions.length > 0 && h("h2", null, t`Recently resolved`),
        recentResolutions
          .slice(0, MAX_RECENT_RESOLUTIONS)
          .map((decision) =>
            h(
              "div",
              null,
              paragraph(decision.text, smallText(relativeTime(decision.at))),
              busyButton(() => undoResolution(decision).finally(onChanged), { class: "quiet strong" }, t`Undo`),
            ),
          ),
      );
      updateSelectionControls();
      element.scrollTop = savedScrollTop;
    },
  };
}

/** @param {string} path @param {string} folder */
const isInFolder = (path, folder) => !folder || folder === "/" || path.startsWith(`${folder}/`);

/**
 * Lists folders with conflicts, and ancestors that contain several such folders.
 *
 * @param {Conflict[]} items @param {string} selected @returns {[string, number][]}
 */
function countConflictsByFolder(items, selected) {
  /** @type {Map<string, number>} */
  const sizes = new Map(selected ? [[selected, 0]] : []);
  const own = new Set(items.map(({ path }) => parentPath(path)));
  for (const { path } of items)
    for (let folder = parentPath(path); folder !== "/"; folder = parentPath(folder))
      sizes.set(folder, (sizes.get(folder) ?? 0) + 1);
  const isListed = (/** @type {[string, number]} */ [folder, size]) => own.has(folder) || folder === selected || size > 1;
  return [...sizes].filter(isListed).sort(([one], [other]) => (one < other ? -1 : 1));
}

/** @param {Conflict} item @param {boolean} isShown @param {boolean} isSelected @param {(path: string) => string} link @param {((path: string, isSelected: boolean) => void) | null} choose */
function conflictRow({ path, versions, created_at: at }, isShown, isSelected, link, choose) {
  const box = checkboxInput({ checked: isSelected, disabled: !choose, "aria-label": t`Select ${fileName(path)}`, "data-key": `box ${path}`, onchange: () => choose?.(path, box.checked) });
  const people = [...new Set(versions.map(writerName))];
  return h(
    "li",
    { class: isShown ? "shown" : null },
    box,
    h(
      "a",
      { class: "grow", href: link(path), "data-key": path, "aria-current": isShown ? "true" : null, title: path },
      clippedTitle(fileName(path)),
      clippedDetail(displayName(parentPath(path))),
      clippedDetail(relativeTime(at), " · ", formatList(people)),
    ),
    icon("next"),
  );
}
