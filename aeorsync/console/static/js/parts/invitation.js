/** Single-use invitation codes: shows the command to run and waits for the code to be used. */
import { call, get } from "./api.js";
import { copyable } from "./dialogs.js";
import { h } from "./dom.js";
import { t } from "./texts.js";

/** @typedef {{code: string, command: string, path: string | null, url: string, expires_at: number}} Invitation */
/** @typedef {{state: "open" | "used" | "ended", label: string | null}} Told */

const LOOK_EVERY = 2000;

/** @param {object} asked @returns {Promise<Invitation>} */
export const invite = (asked) => call("POST", "/invitations", { json: asked });

/** @param {Invitation} made @param {string} where @param {string} [command] */
export const instructions = ({ expires_at: end, command: usual }, where, command = usual) => [
  h("p", null, where),
  copyable(command, t`Command to run`),
  h("p", { class: "soft" }, t`The code can be used once and expires at ${new Date(end).toLocaleTimeString([], { timeStyle: "short" })}.`),
];

/** @param {string} whom */
export const waiting = (whom) => h("p", { class: "waits", role: "status" }, h("i", { "aria-hidden": "true" }), t`Waiting for ${whom}…`);

/**
 * Polls until the code is used or expires, and returns the means to stop polling.
 *
 * @param {Invitation} made @param {(told: Told) => unknown} then
 */
export function follow({ code }, then) {
  const timer = setInterval(async () => {
    /** @type {Told | null} */
    const told = await get(`/invitations/${code.split("-")[0]}`).catch(() => null);
    if (!told || told.state === "open") return;
    clearInterval(timer);
    then(told);
  }, LOOK_EVERY);
  return () => clearInterval(timer);
}
