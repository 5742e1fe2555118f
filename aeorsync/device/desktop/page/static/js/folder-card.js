/** One synced folder: its state, what needs attention, and its actions. */
import { asSentence, encodePath } from "/console/js/parts/api.js";
import { statusBadge } from "/console/js/parts/components.js";
import { flexRow, h, inlineCode, isolatedText, lineList, listItem, listNote, neutralTag, paragraph, quietLinkButton, smallText, softParagraph, strongText } from "/console/js/parts/dom.js";
import { formatCount, formatRelativeTime, formatSize, formatTimeInSentence } from "/console/js/parts/formatting.js";
import { icon } from "/console/js/parts/icons.js";
import { menuItem, menuOpener } from "/console/js/parts/menus.js";
import { withBusyButton } from "/console/js/parts/notices.js";
import { t } from "/console/js/parts/translation.js";
import { previewFreeSpace } from "./free-space.js";
import { heldDeletionsRow } from "./held-deletions.js";
import { callPage } from "./session.js";
import { openSubfolderDialog } from "./subfolders.js";

/** @typedef {import("./types.js").Folder} Folder */

const HOUR_S = 3600;

export const privateFolderNote = () => [
  t`A private folder is encrypted on this computer, so the browser cannot show its files or history, resolve its conflicts or share it. Use `,
  inlineCode("aeorsync history"),
  t` and `,
  inlineCode("aeorsync conflicts"),
  t` in a terminal.`,
];

/** @param {Folder} folder */
export function folderCard(folder) {
  const resumeLabel = folder.pause?.reason === "metered" ? t`Sync anyway` : t`Resume`;
  const tags = [folder.is_private && t`Private`, { both: "", pull: t`Download only`, push: t`Upload only` }[folder.direction]];
  const rows = [...folder.held.map((held) => heldDeletionsRow(folder, held)), ...conflictRows(folder), ...problemRows(folder)];
  return h(
    "section",
    { class: "card synced-folder", "aria-label": folder.local },
    h(
      "header",
      null,
      h(
        "div",
        null,
        h("h2", null, isolatedText(folder.name), tags.map((tag) => tag && neutralTag(tag))),
        smallText(isolatedText(folder.local), " · ", isolatedText(folder.url.replace(/^\w+:\/\//, "") + folder.path)),
      ),
      flexRow(pauseButton(folder.id, folder.pause ? resumeLabel : t`Pause`, folder.pause !== null)),
    ),
    stateSection(folder),
    rows.length > 0 && lineList(rows),
    h("footer", { class: "row" }, footerActions(folder)),
  );
}

/** @param {string | null} folderId null for all folders @param {string} label @param {boolean} isPaused */
export function pauseButton(folderId, label, isPaused) {
  const resume = withBusyButton(() => callPage("POST", "resume", folderId));
  if (isPaused) return h("button", { "data-key": "pause", onclick: resume }, icon("play"), label);
  /** @type {[string, number | null][]} */
  const durations = [[t`For 1 hour`, HOUR_S], [t`For 8 hours`, 8 * HOUR_S], [t`Until I resume`, null]];
  /** @type {import("/console/js/parts/menus.js").MenuItem[]} */
  const items = durations.map(([text, seconds]) => menuItem("pause", text, () => callPage("POST", "pause", folderId, { seconds })));
  return h("button", { "data-key": "pause", "aria-haspopup": "menu", onclick: menuOpener(() => items) }, icon("pause"), label);
}

/** @param {Folder} folder @returns {[import("/console/js/parts/nodes.js").Severity, string]} */
function describeState({ state, client, pause, held, conflict_count: conflicts, problem_count: problems }) {
  if (held.length) return ["waiting", t`Waiting for your decision`];
  if (state === "paused" && pause?.reason === "metered") return ["off", t`Paused on this metered network`];
  if (state === "paused") return ["off", pause?.until ? t`Paused until ${formatTimeInSentence(pause.until)}` : t`Paused`];
  if (state === "stopped") return ["bad", t`Stopped`];
  // Without a client, nothing is known about the time since the last sync.
  if (client === "none") return ["off", t`Not syncing`];
  if (state === "offline") return ["waiting", t`Offline`];
  if (pause) return ["waiting", t`Pausing…`];
  if (state === "problems") return ["bad", formatCount(problems, "problem")];
  if (state === "conflicts") return ["waiting", formatCount(conflicts, "conflict")];
  return state === "in-sync" ? ["good", t`In sync`] : ["waiting", t`Syncing`];
}

/** @param {Folder} folder */
function stateSection(folder) {
  const details = [
    folder.waiting && t`${formatCount(folder.waiting, "item")} not synced yet`,
    folder.bytes_left && t`${formatSize(folder.bytes_left)} to go`,
    folder.last_pass ? t`Last synced ${formatRelativeTime(folder.last_pass)}` : t`Never synced`,
  ];
  const canStart = folder.is_configured && folder.client === "none" && !folder.pause;
  const start = withBusyButton(() => callPage("POST", "service"));
  return h(
    "div",
    { class: "folder-state" },
    h("p", { class: "row" }, statusBadge(...describeState(folder)), smallText(details.filter(Boolean).join(" · "))),
    !folder.held.length && folder.reason && paragraph(withCommands(folder.reason)),
    folder.advice && softParagraph(withCommands(folder.advice)),
    canStart && h("button", { "data-key": "start", onclick: start }, icon("sync"), t`Start syncing`),
  );
}

/** Renders a message whose commands are in backticks. @param {string} message @param {string} [name] a file name that keeps its case */
function withCommands(message, name) {
  const sentence = name && message.startsWith(name) ? message[0] + asSentence(message).slice(1) : asSentence(message);
  return sentence.split("`").map((part, index) => (index % 2 ? inlineCode(part) : part));
}

/** @param {Folder} folder @param {string} route */
const consoleUrl = (folder, route) => `/console/?folder=${encodeURIComponent(folder.id)}#/${route}`;

/** @param {Folder} folder */
function conflictRows(folder) {
  const rows = folder.conflicts.map(({ path, name }) => {
    const href = consoleUrl(folder, `conflicts${encodePath(path)}`);
    return listItem(
      icon("conflicts"),
      h("span", { class: "grow" }, strongText(isolatedText(name)), smallText(t`Changed in two places. Both versions are kept.`)),
      !folder.is_private && h("a", { class: "button", href, "aria-label": t`Resolve ${name}` }, t`Resolve`),
    );
  });
  const more = folder.conflict_count - rows.length;
  return more > 0 ? [...rows, listNote(t`${formatCount(more, "conflict")} not shown`)] : rows;
}

/** Returns what to do about a kind of problem, where its message may not say so. @param {string} why */
const adviceFor = (why) =>
  ({
    unreadable: t`Check its permissions. It is synced once it can be read.`,
    changing: t`It is synced once the program that writes it has finished.`,
    special: t`Only files, folders and symbolic links can be synced. Move it out of this folder.`,
    name: t`Rename it.`,
    clash: t`Rename one of the two.`,
    disk: t`Check that the disk is writable and has free space.`,
  })[why];

/** @param {Folder} folder */
function problemRows(folder) {
  const rows = folder.problems.map(({ name, why, message }) =>
    h(
      "li",
      { class: "folder-problem" },
      icon("alert"),
      h("span", { class: "grow" }, strongText(isolatedText(name || folder.name)), smallText(withCommands(message, name), " ", adviceFor(why))),
    ),
  );
  const more = folder.problem_count - rows.length;
  return more > 0 ? [...rows, listNote(t`${formatCount(more, "problem")} not shown`)] : rows;
}

/** @param {Folder} folder */
function footerActions(folder) {
  const path = folder.path === "/" ? "" : encodePath(folder.path);
  const freeSpace = withBusyButton(() => previewFreeSpace(folder));
  return [
    !folder.is_private && quietLinkButton(consoleUrl(folder, `files${path}`), icon("files"), t`Files`),
    !folder.is_private && quietLinkButton(consoleUrl(folder, `history${path}?timeline`), icon("history"), t`History`),
    folder.is_configured && h("button", { class: "quiet", "data-key": "subfolders", onclick: () => openSubfolderDialog(folder) }, icon("check"), t`Choose subfolders`),
    folder.has_exclusions && h("button", { class: "quiet", "data-key": "free", onclick: freeSpace }, icon("trash"), t`Free space`),
    folder.is_private && paragraph(smallText(privateFolderNote())),
    !folder.is_configured && paragraph(smallText(t`This folder is synced from the command line, so its options are set there.`)),
  ];
}
