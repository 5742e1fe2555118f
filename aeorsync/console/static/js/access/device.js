/** Adds a computer or phone with an invitation code, which grants access to one folder. */
import { getJson } from "../parts/api.js";
import { formField, openDialog } from "../parts/dialogs.js";
import { footerRow, h, inlineCode, insteadOfDefault, paragraph, replaceContent, selectOption, stack, twoColumns } from "../parts/dom.js";
import { createInvitation, invitationInstructions, pollInvitation, waitingIndicator } from "../parts/invitation.js";
import { showNotice, withBusyButton } from "../parts/notices.js";
import { qrCode } from "../parts/qr.js";
import { t } from "../parts/translation.js";
import { currentSession } from "../session.js";
import { folderChoice } from "./folder-choice.js";

/** @param {() => unknown} onFinished */
export async function openAddDeviceDialog(onFinished) {
  /** @type {{items: {user_id: string, username: string}[]}} */
  const { items: users } = await getJson("/auth/keys/users");
  const container = stack();
  let stop = () => {};
  const picker = folderChoice();
  const accessSelect = h("select", { name: "may" }, selectOption("write", t`Read and write`), selectOption("read", t`Read only`));
  const user = h(
    "select",
    { name: "user" },
    users.map(({ user_id: id, username }) => selectOption(id, username, username === currentSession().username)),
  );
  const showInvitation = async () => {
    const invitation = await createInvitation({ path: picker.path(), may_write: accessSelect.value === "write", user_id: user.value, with_history: true });
    replaceContent(
      container,
      invitationInstructions(invitation, t`Install aeorsync on the other computer, then run this command there to keep the folder in sync:`),
      await qrCode(
        invitation.link,
        t`QR code for a phone`,
        t`Or scan this code with a phone to sign in with access to this folder. You can also enter `,
        inlineCode(invitation.code),
        t` in the key field of the sign-in page.`,
      ),
      waitingIndicator(t`the device`),
    );
    if (!dialog.open) return;
    container.querySelector("button")?.focus();
    stop = pollInvitation(invitation, ({ state, label }) => {
      dialog.close();
      showNotice(state === "used" ? t`“${label}” is connected. Revoke its key to remove its access.` : t`The code expired before it was used.`);
      onFinished();
    });
  };
  const submit = insteadOfDefault(withBusyButton(showInvitation));
  replaceContent(
    container,
    paragraph(t`A code gives one computer or phone access to one folder.`),
    h(
      "form",
      { onsubmit: submit },
      picker.element,
      twoColumns(formField(t`Access level`, accessSelect), users.length > 1 && formField(t`User`, user)),
      footerRow(h("button", { class: "primary", type: "submit" }, t`Create code`)),
    ),
  );
  const dialog = openDialog(t`Add device`, () => [container], { wide: true, onclose: () => stop() });
}
