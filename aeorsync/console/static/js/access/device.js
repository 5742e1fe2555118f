/** Adds a computer or a phone by a short code, which becomes a key for one folder. */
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
  const may = h("select", { name: "may" }, h("option", { value: "write" }, t`Read and change`), h("option", { value: "read" }, t`Only read`));
  const user = h(
    "select",
    { name: "user" },
    users.map(({ user_id: id, username }) => h("option", { value: id, selected: username === who().username }, username)),
  );
  const begin = async () => {
    const made = await invite({ path: picker.path(), may_write: may.value === "write", user_id: user.value });
    refill(
      place,
      ...instructions(made, t`Run this on the other computer, where aeorsync is installed. It keeps the folder equal from then on:`),
      await qrCode(
        `${made.url}/console/#sign-in=${made.code}`,
        t`The code for a phone`,
        t`Or let a phone look at this. It signs in here, for this folder. You can also type `,
        h("code", null, made.code),
        t` where it asks for a key.`,
      ),
      waiting(t`the device`),
    );
    if (!dialog.open) return;
    place.querySelector("button")?.focus();
    stop = follow(made, ({ state, label }) => {
      dialog.close();
      note(state === "used" ? t`“${label}” is here. Revoke its key to shut it out.` : t`The code has ended, and nobody came.`);
      came();
    });
  };
  const submit = (/** @type {Event} */ event) => {
    event.preventDefault();
    return doing(begin)(event);
  };
  refill(
    place,
    h("p", null, t`A computer or a phone gets a key of its own, for one folder.`),
    h(
      "form",
      { onsubmit: submit },
      picker.element,
      h("div", { class: "two" }, field(t`What may it do there?`, may), users.length > 1 && field(t`For whom`, user)),
      h("footer", null, h("button", { class: "primary", type: "submit" }, t`Make a code`)),
    ),
  );
  const dialog = open(t`Add a device`, () => [place], { wide: true, onclose: () => stop() });
}
