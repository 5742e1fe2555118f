/** Checks for existing files, to skip identical ones and ask before replacing any. */
import { call } from "../../parts/api.js";
import { open } from "../../parts/dialogs.js";
import { h } from "../../parts/dom.js";
import { t } from "../../parts/texts.js";
import { date, folderOf, join, nameOf, noted, size, some } from "../../parts/words.js";
import { visible } from "../names.js";
import { isSign, refusal } from "../private.js";

/**
 * @typedef {{file: File, path: string}} Found
 * @typedef {import("./sending.js").Planned} Planned
 * @typedef {{path: string, source_size: number, mtime?: number, etag: string, content_hash: string, content_type: string}} There
 * @typedef {"replace" | "both" | "skip"} Answer
 */

const AT_ONCE = 5000;

/**
 * Decides which files to upload, and to which paths.
 *
 * @param {Found[]} files
 * @returns {Promise<{files: Planned[], same: number}>} `same`: how many are there as they are here
 */
export async function plan(files) {
  /** @type {Planned[]} */
  const planned = [];
  /** @type {[Found, There][]} */
  const taken = [];
  let same = 0;
  const there = await look(files.map(({ path }) => path));
  for (const one of files) {
    const old = there.get(one.path);
    if (old && isSign(old)) throw refusal(one.path);
    if (!old) planned.push({ ...one, base: null });
    else if (old.source_size === one.file.size && Math.floor(old.mtime ?? -1) === one.file.lastModified) same += 1;
    else taken.push([one, old]);
  }
  /** @type {Answer | null} */
  let forAll = null;
  const coming = new Set(files.map(({ path }) => path));
  for (const [index, [one, old]] of taken.entries()) {
    const rest = taken.length - index - 1;
    /** @type {{answer: Answer, isForAll: boolean}} */
    const told = forAll ? { answer: forAll, isForAll: true } : await ask(one, old, rest);
    if (told.isForAll) forAll = told.answer;
    if (told.answer === "replace") planned.push({ ...one, base: old.etag, hash: old.content_hash });
    if (told.answer === "both") planned.push({ ...one, path: await free(one.path, coming), base: null });
  }
  return { files: planned, same };
}

/** Looks up which of the files exist. @param {string[]} paths @returns {Promise<Map<string, There>>} */
async function look(paths) {
  const found = new Map();
  for (let at = 0; at < paths.length; at += AT_ONCE) {
    const items = paths.slice(at, at + AT_ONCE).map((path) => ({ path, max_bytes: 0 }));
    /** @type {{items: (There | {error: string})[]}} */
    const answer = await call("POST", "/files/fetch", { json: { items, continue_on_error: true } });
    for (const item of answer.items) if ("etag" in item) found.set(item.path, item);
  }
  return found;
}

/**
 * Finds an unused name: "a.txt" becomes "a (2).txt", or the next free number.
 *
 * @param {string} path @param {Set<string>} coming in the same upload
 */
async function free(path, coming) {
  for (let first = 2; ; first += 50) {
    const names = Array.from({ length: 50 }, (_, n) => join(folderOf(path), noted(nameOf(path), first + n)));
    const there = await look(names);
    const found = names.find((other) => !there.has(other) && !coming.has(other));
    if (found) return found;
  }
}

/** @param {Found} one @param {There} old @param {number} rest @returns {Promise<{answer: Answer, isForAll: boolean}>} */
function ask({ file, path }, old, rest) {
  return new Promise((resolve) => {
    /** @type {Answer} */
    let answer = "skip";
    const all = h("input", { type: "checkbox" });
    const say = (/** @type {Answer} */ word) => () => {
      answer = word;
      dialog.close();
    };
    const facts = (/** @type {number} */ bytes, /** @type {number | undefined} */ at) =>
      h("dd", null, `${size(bytes)}${at ? `, ${date(at)}` : ""}`);
    const dialog = open(
      t`${visible(nameOf(path))} already exists`,
      () => [
        h(
          "dl",
          { class: "figures" },
          h("dt", null, t`Existing file`),
          facts(old.source_size, old.mtime),
          h("dt", null, t`Your file`),
          facts(file.size, file.lastModified),
        ),
        rest > 0 && h("label", { class: "check" }, all, t`Apply to ${some(rest, "other file")} with different content`),
        h(
          "footer",
          null,
          h("button", { onclick: say("skip") }, t`Skip`),
          h("button", { onclick: say("replace") }, t`Replace`),
          h("button", { class: "primary", autofocus: true, onclick: say("both") }, t`Keep both`),
        ),
      ],
      { stays: true, onclose: () => resolve({ answer, isForAll: all.checked }) },
    );
  });
}
