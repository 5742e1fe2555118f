/** Sets the password of a person, and creates the first account. */
import { USERNAME_HINT, typedName, usernameInput } from "../access/key-dialogs.js";
import { limitAccess } from "../parts/access-changes.js";
import { putJson } from "../parts/api.js";
import { formField, openDialog, openFormDialog } from "../parts/dialogs.js";
import { checkboxField, checkboxInput, footerRow, h, paragraph, plainButton } from "../parts/dom.js";
import { formatCount } from "../parts/formatting.js";
import { createInvitation } from "../parts/invitation.js";
import { showError, showNotice } from "../parts/notices.js";
import { t } from "../parts/translation.js";
import { currentSession, resumeSession, signIn } from "../session.js";

const MIN_LENGTH = 12;
const PASSWORD_HINT = t`At least 12 characters. A few unrelated words make a good password.`;

const newPasswordInput = () => h("input", { type: "password", required: true, minlength: MIN_LENGTH, maxlength: 256, autocomplete: "new-password" });

/** @param {{isOffer?: boolean, onSet?: () => unknown}} options `isOffer` is for someone who has just used a code */
export async function openPasswordDialog({ isOffer, onSet }) {
  const { person, username } = (await resumeSession()) ?? currentSession();
  const current = person.needs_current_password ? h("input", { type: "password", required: true, autocomplete: "current-password" }) : null;
  const password = newPasswordInput();
  const signsOutOthers = checkboxInput();
  const fields = [
    isOffer && paragraph(t`With a password, you can sign in as ${username} on any device without a code.`),
    isOffer && !person.has_password && paragraph(t`If you do not use this browser for 30 days, it is signed out. Without a password, you then need a new code.`),
    current && formField(t`Current password`, current),
    formField(t`New password`, password, PASSWORD_HINT),
    h("input", { hidden: true, autocomplete: "username", value: username }), // for password managers
    person.has_password && checkboxField(signsOutOthers, t`Sign out my other devices and apps, and end the links that they made`),
  ];
  const save = async () => {
    const json = { password: password.value, current: current?.value, sign_out_others: signsOutOthers.checked };
    const { signed_out: count, made, kept } = await (person.has_password ? limitAccess("PUT", "/auth/password", json) : putJson("/auth/password", json));
    showNotice(count ? t`Your password is set. ${formatCount(count, "other device")} signed out.` : t`Your password is set.`);
    await resumeSession();
    onSet?.();
    if (made || kept) {
      const { endingLists } = await import("../devices/revoke-dialog.js");
      openDialog(t`Other devices signed out`, (close) => [...endingLists({ made, kept }, t`Also revoked`), footerRow(plainButton(close, t`Done`))]);
    }
  };
  const options = isOffer ? { survivesNavigation: true, cancelLabel: t`Not now` } : {};
  openFormDialog(person.has_password ? t`Change your password` : t`Choose a password`, fields, t`Save`, save, options);
}

/** Makes whoever holds the root key an administrator, and signs this browser in as that person. */
export function openCreateAccountDialog() {
  const name = usernameInput();
  const password = isSecureContext ? newPasswordInput() : null;
  const fields = [formField(t`Your name`, name, USERNAME_HINT), password && formField(t`Password`, password, PASSWORD_HINT)];
  openFormDialog(t`Create your account`, fields, t`Create account`, async () => {
    const { code } = await createInvitation({ person: typedName(name), sign_in: true, is_admin: true });
    await signIn({ key: code });
    try {
      if (password) await putJson("/auth/password", { password: password.value });
    } catch (error) {
      showError(error); // this browser is signed in all the same
      return openPasswordDialog({ onSet: () => location.reload() });
    }
    location.hash = "#/sharing";
    location.reload();
  });
}
