/** Single-use invitation codes: shows the command to run and waits for the code to be used. */
import { getJson, requestJson } from "./api.js";
import { copyableText } from "./dialogs.js";
import { h } from "./dom.js";
import { t } from "./translation.js";

/** @typedef {{code: string, command: string, outside_command?: string | null, path: string | null, url: string, expires_at: number}} Invitation */
/** @typedef {{state: "open" | "used" | "ended", label: string | null}} InvitationStatus */

const POLL_INTERVAL_MS = 2000;

/** @param {object} request @returns {Promise<Invitation>} */
export const createInvitation = (request) => requestJson("POST", "/invitations", { json: request });

/** @param {Invitation} made @param {string} introduction @param {string} [command] */
export const invitationInstructions = ({ expires_at: expiresAt, command: defaultCommand }, introduction, command = defaultCommand) => [
  h("p", null, introduction),
  copyableText(command, t`Command to run`),
  h("p", { class: "soft" }, t`The code can be used once and expires at ${new Date(expiresAt).toLocaleTimeString([], { timeStyle: "short" })}.`),
];

/** @param {string} subject */
export const waitingIndicator = (subject) => h("p", { class: "waits", role: "status" }, h("i", { "aria-hidden": "true" }), t`Waiting for ${subject}…`);

/**
 * Polls until the code is used or expires, and returns the means to stop polling.
 *
 * @param {Invitation} made @param {(status: InvitationStatus) => unknown} onFinished
 */
export function pollInvitation({ code }, onFinished) {
  const timer = setInterval(async () => {
    /** @type {InvitationStatus | null} */
    const status = await getJson(`/invitations/${code.split("-")[0]}`).catch(() => null);
    if (!status || status.state === "open") return;
    clearInterval(timer);
    onFinished(status);
  }, POLL_INTERVAL_MS);
  return () => clearInterval(timer);
}
