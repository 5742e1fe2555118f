/** Offers undo. The latest offer survives a reload, so it is stored as a function name and arguments. */
import { currentSession } from "../session.js";
import { showError, showNotice } from "./notices.js";
import { t } from "./translation.js";

/** @typedef {{text: string, module: string, name: string, given: unknown[], at: number}} UndoOffer */

/** The maximum age of an offer that is shown again after a reload. */
const MAX_OFFER_AGE_MS = 5 * 60_000;

/** Reads a value stored in this window for the signed-in key. @param {string} name */
export const readSessionValue = (name) => JSON.parse(sessionStorage.getItem(`${name} ${currentSession().key_id}`) ?? "null");

/** Stores a value. If it is too large, the previous value is dropped too. @param {string} name @param {unknown} value */
export function writeSessionValue(name, value) {
  const key = `${name} ${currentSession().key_id}`;
  try {
    sessionStorage.setItem(key, JSON.stringify(value));
  } catch {
    sessionStorage.removeItem(key);
  }
}

/**
 * @template {unknown[]} Args
 * @param {string} text the notice that describes the completed action
 * @param {string} module `import.meta.url` of the module that exports `undoFunction`
 * @param {(...args: Args) => unknown} undoFunction
 * @param {Args} args must be serializable as JSON
 */
export function offerUndo(text, module, undoFunction, ...args) {
  const offer = { text, module, name: undoFunction.name, given: args, at: Date.now() };
  writeSessionValue("undo", offer);
  showUndoNotice(offer);
}

/** Shows the latest offer again after a page load. */
export function restoreUndoOffer() {
  /** @type {UndoOffer | null} */
  const last = readSessionValue("undo");
  if (last && Date.now() - last.at < MAX_OFFER_AGE_MS) showUndoNotice(last);
}

/** @param {UndoOffer} made */
function showUndoNotice({ text, module, name, given: args, at }) {
  const clearOffer = () => readSessionValue("undo")?.at === at && writeSessionValue("undo", null);
  const runUndo = () => (clearOffer(), import(module).then((exports) => exports[name](...args)).catch(showError));
  showNotice(text, { label: t`Undo`, run: runUndo, onDismiss: clearOffer });
}
