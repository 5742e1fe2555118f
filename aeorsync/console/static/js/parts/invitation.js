/** Single-use invitation codes: shows the command to run and waits for the code to be used. */
import { getJson, postJson } from "./api.js";
import { copyableText } from "./dialogs.js";
import { h, inlineCode, paragraph, softParagraph, subheading } from "./dom.js";
import { warningHint } from "./icons.js";
import { isLoopbackUrl } from "./nodes.js";
import { qrCode } from "./qr.js";
import { t } from "./translation.js";

/** @typedef {{code: string, command: string, outside_command?: string | null, path: string | null, url: string, link: string, person: string | null, expires_at: number}} Invitation */
/** @typedef {{state: "open" | "used" | "ended", label: string | null}} InvitationStatus */

const POLL_INTERVAL_MS = 2000;

/** @param {object} request @returns {Promise<Invitation>} */
export const createInvitation = (request) => postJson("/invitations", request);

/** @param {Invitation} made @param {string} introduction */
export const invitationInstructions = ({ expires_at: expiresAt, command, outside_command: outsideCommand }, introduction) => [
  paragraph(introduction),
  copyableText(command, t`Command to run`),
  outsideCommand && softParagraph(t`From another network:`),
  outsideCommand && copyableText(outsideCommand, t`Command for another network`),
  softParagraph(t`The code can be used once and expires at ${new Date(expiresAt).toLocaleTimeString([], { timeStyle: "short" })}.`),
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

/** Shows every way to use a code. @param {Invitation} invitation @param {string} purpose @param {string} awaited @param {boolean} [isSignIn] */
export async function invitationView({ code, command, outside_command: outsideCommand, link, expires_at: expiresAt }, purpose, awaited, isSignIn) {
  const until = new Date(expiresAt).toLocaleTimeString([], { timeStyle: "short" });
  const caption = [t`Or scan this with a phone, or enter `, inlineCode(code), t` on the sign-in page.`];
  return [
    paragraph(purpose, " ", t`It works once, on one device, until ${until}.`),
    subheading(t`In a browser`),
    copyableText(link, t`Invitation link`),
    // The link and the code work without the image.
    await qrCode(link, t`QR code for a phone`, ...caption).catch(() => null),
    subheading(t`On a computer, to keep files in sync`),
    paragraph(t`Get aeorsync's source folder from the administrator, and run `, inlineCode("uv tool install ."), t` in it. Then run:`),
    copyableText(command, t`Command to run`),
    outsideCommand && softParagraph(t`From another network:`),
    outsideCommand && copyableText(outsideCommand, t`Command for another network`),
    isSignIn && subheading(t`On a phone, to upload photos automatically`),
    isSignIn && paragraph(t`Scan the code above. Then install the Nextcloud app, choose “Log in”, and enter `, inlineCode(new URL(link).origin), "."),
    isLoopbackUrl(link) && warningHint(t`This address works only on the server itself.`),
    waitingIndicator(awaited),
  ];
}
