/** Shows a code that signs a person in on another device. */
import { openDialog } from "../parts/dialogs.js";
import { h } from "../parts/dom.js";
import { createInvitation, invitationView, pollInvitation } from "../parts/invitation.js";
import { showNotice } from "../parts/notices.js";
import { t } from "../parts/translation.js";
import { currentSession } from "../session.js";

/** @param {string} name @param {() => unknown} onChanged @param {{is_admin?: boolean, has_folder?: boolean}} [options] for a new person */
export async function openSignInCodeDialog(name, onChanged, options) {
  const invitation = await createInvitation({ person: name, sign_in: true, ...options });
  const person = invitation.person ?? name;
  const isSelf = person === currentSession().person?.name;
  onChanged();
  const purpose = isSelf ? t`This signs you in on another device.` : t`Send this to ${person}, to sign in and choose a password.`;
  const instructions = await invitationView(invitation, purpose, isSelf ? t`the device` : person);
  const stop = pollInvitation(invitation, ({ state, label }) => {
    dialog.close();
    showNotice(state === "used" ? t`${person} is signed in on “${label}”.` : t`The code expired before it was used.`);
    onChanged();
  });
  const title = isSelf ? t`Add device` : t`Sign-in code for ${person}`;
  const dialog = openDialog(title, (close) => [h("div", { class: "stack" }, instructions), h("footer", null, h("button", { onclick: close }, t`Done`))], { wide: true, onclose: stop });
}
