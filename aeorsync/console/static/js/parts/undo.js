/** Offers undo. The latest offer survives a reload, so it is stored as a function name and arguments. */
import { who } from "../session.js";
import { note, problem } from "./notices.js";
import { t } from "./texts.js";

/** @typedef {{text: string, module: string, name: string, given: unknown[], at: number}} Offer */

/** The maximum age of an offer that is shown again after a reload. */
const LATELY = 5 * 60_000;

/** Reads a value stored in this window for the signed-in key. @param {string} name */
export const recall = (name) => JSON.parse(sessionStorage.getItem(`${name} ${who().key_id}`) ?? "null");

/** Stores a value. If it is too large, the previous value is dropped too. @param {string} name @param {unknown} value */
export function retain(name, value) {
  const key = `${name} ${who().key_id}`;
  try {
    sessionStorage.setItem(key, JSON.stringify(value));
  } catch {
    sessionStorage.removeItem(key);
  }
}

/**
 * @template {unknown[]} Given
 * @param {string} text what was done
 * @param {string} module `import.meta.url` of the module that exports `back`
 * @param {(...given: Given) => unknown} back
 * @param {Given} given plain data
 */
export function offer(text, module, back, ...given) {
  const made = { text, module, name: back.name, given, at: Date.now() };
  retain("undo", made);
  show(made);
}

/** Shows the latest offer again after a page load. */
export function offerAgain() {
  /** @type {Offer | null} */
  const last = recall("undo");
  if (last && Date.now() - last.at < LATELY) show(last);
}

/** @param {Offer} made */
function show({ text, module, name, given, at }) {
  const end = () => recall("undo")?.at === at && retain("undo", null);
  const go = () => (end(), import(module).then((found) => found[name](...given)).catch(problem));
  note(text, { label: t`Undo`, go, declined: end });
}
