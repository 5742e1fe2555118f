/** Runs an operation on many items and reports any that were not processed. */
import { Refusal, call, sentence } from "../parts/api.js";
import { problem, working } from "../parts/notices.js";
import { t } from "../parts/texts.js";
import { count } from "../parts/words.js";

/** Concurrent requests share a commit. Browsers allow six connections, and the event stream uses one. */
const AT_ONCE = 4;
/** Maximum changes per batch, small enough for Stop to take effect within a second. */
export const BATCH = 500;
/** Maximum total path length per batch, which bounds the request size. */
const BATCH_TEXT = 150_000;

/** @typedef {{op: "delete" | "move" | "restore", path: string, to?: string, recursive?: boolean}} Change */
/** @typedef {{status: number, error?: string, code?: string, kept?: unknown[]}} Result */

/**
 * The batch that has not been sent yet.
 *
 * @type {{changes: Change[], text: number, reply: Promise<{results: Result[]}>} | null}
 */
let open = null;

/** Applies a change, batched with others requested at the same time. @param {Change} wanted */
export async function change(wanted) {
  if (!open || open.text > BATCH_TEXT) {
    /** @type {Change[]} */
    const changes = [];
    const send = () => {
      if (open?.changes === changes) open = null;
      // The user requested each deletion, so synced folders need not ask for confirmation.
      return call("POST", "/files/batch", { json: { changes }, fields: { "X-AeorSync-Confirmed": "true" } });
    };
    open = { changes, text: 0, reply: Promise.resolve().then(send) };
  }
  open.text += wanted.path.length + (wanted.to?.length ?? 0);
  const at = open.changes.push(wanted) - 1;
  const result = (await open.reply).results[at];
  if (result.error) throw new Refusal(result.status, result.code ?? "", sentence(result.error));
  return result;
}

/**
 * Continues after a failure, unless the node is unreachable or the key is no longer valid.
 *
 * @template T
 * @param {T[]} things @param {(thing: T) => Promise<unknown>} work
 * @param {number} [atOnce] `BATCH` for work that is a `change`
 * @returns {Promise<T[]>} what was done
 */
export async function each(things, work, atOnce = AT_ONCE) {
  if (things.length === 1) return (await work(things[0]), things);
  /** @type {T[]} */
  const done = [];
  let [next, isStopped, why] = [0, false, ""];
  const shown = working(() => (isStopped = true));
  const one = async (/** @type {T} */ thing) => {
    try {
      await work(thing);
      done.push(thing);
    } catch (error) {
      why ||= /** @type {Error} */ (error).message;
      isStopped ||= error instanceof Refusal && [0, 401].includes(error.status);
    }
  };
  while (next < things.length && !isStopped) {
    await Promise.all(things.slice(next, (next += atOnce)).map(one));
    shown.tell(t`${count(done.length)} of ${count(things.length)} done`);
  }
  shown.end();
  const left = things.length - done.length;
  if (left) problem(new Error(t`Not completed: ${count(left)} of ${count(things.length)}. ${why}`));
  return done;
}
