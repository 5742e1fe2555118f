/** Adds a computer or phone with an invitation code, which is exchanged for a key to one folder. */
import { get } from "../parts/api.js";
import { field, open } from "../parts/dialogs.js";
import { h, refill } from "../parts/dom.js";
import { folderPicker } from "../files/folders.js";
import { follow, instructions, invite, waiting } from "../parts/invitation.js";
import { doing, note } from "../parts/notices.js";
import { qrCode } from "../parts/qr.js";
import { t } from "../parts/texts.js";
import { who } from "../session.js";

/** @param {() => unknown} came */
export async function addDevice(came) {
  /** @type {{items: {user_id: string, username: string}[]}} */
  const { items: users } = await get("/auth/keys/users");
  const place = h("div", { class: "stack" });
  let stop = () => {};
  const picker = folderPicker("/");
  const may = h("select", { name: "may" }, h("option", { value: "write" }, t`Read and write`), h("option", { value: "read" }, t`Read only`));
  const user = h(
    "select",
    { name: "user" },
    users.map(({ user_id: id, username }) => h("option", { value: id, selected: username === who().username }, username)),
  );
  const begin = async () => {
    const made = await invite({ path: picker.path(), may_write: may.value === "write", user_id: user.value });
    refill(
      place,
      ...instructions(made, t`Install aeorsync on the other computer, then run this command there to keep the folder in sync:`),
      await qrCode(
        `${made.url}/console/#sign-in=${made.code}`,
        t`QR code for a phone`,
        t`Or scan this code with a phone to sign in with access to this folder. You can also enter `,
        h("code", null, made.code),
        t` in the key field of the sign-in page.`,
      ),
      waiting(t`the device`),
    );
    if (!dialog.open) return;
    place.querySelector("button")?.focus();
    stop = follow(made, ({ state, label }) => {
      dialog.close();
      note(state === "used" ? t`“${label}” is connected. Revoke its key to remove its access.` : t`The code expired before it was used.`);
      came();
    });
  };
  const submit = (/** @type {Event} */ event) => {
    event.preventDefault();
    return doing(begin)(event);
  };
  refill(
    place,
    h("p", null, t`Each computer or phone gets its own key, limited to one folder.`),
    h(
      "form",
      { onsubmit: submit },
      picker.element,
      h("div", { class: "two" }, field(t`Access level`, may), users.length > 1 && field(t`User`, user)),
      h("footer", null, h("button", { class: "primary", type: "submit" }, t`Create code`)),
    ),
  );
  const dialog = open(t`Add device`, () => [place], { wide: true, onclose: () => stop() });
}
