/** Shows a code that signs a person in on another device. */
import { openDialog } from "../parts/dialogs.js";
import { footerRow, plainButton, stack } from "../parts/dom.js";
import { createInvitation, invitationView, pollInvitation } from "../parts/invitation.js";
import { showNotice } from "../parts/notices.js";
import { t } from "../parts/translation.js";
import { currentSession } from "../session.js";

/** @param {string} name @param {() => unknown} onChanged @param {{is_new?: boolean, is_admin?: boolean, has_folder?: boolean}} [options] for a new person */
export async function openSignInCodeDialog(name, onChanged, options) {
  const invitation = await createInvitation({ person: name, sign_in: true, is_new: false, ...options });
  const person = invitation.person ?? name;
  const isSelf = person === currentSession().person.name;
  onChanged();
  let purpose = t`This signs in to the existing account of ${person}, with all its files. Send it to nobody else.`;
  if (isSelf) purpose = t`This signs you in on another device.`;
  if (options?.is_new) purpose = t`${person} was added. Send them this, to sign in and choose a password.`;
  const instructions = await invitationView(invitation, purpose, isSelf ? t`the device` : person, true);
  const stop = pollInvitation(invitation, ({ state, label }) => {
    dialog.close();
    showNotice(state === "used" ? t`${person} is signed in on “${label}”.` : t`The code expired before it was used.`);
    onChanged();
  });
  const title = isSelf ? t`Add device` : t`Sign-in code for ${person}`;
  const dialog = openDialog(title, (close) => [stack(instructions), footerRow(plainButton(close, t`Done`))], { wide: true, onclose: stop });
}
