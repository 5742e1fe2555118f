/** The page at which a person lets a phone or desktop app sign in. */
import { folderChoice } from "../access/folder-choice.js";
import { displayName } from "../files/names.js";
import { getJson, nullIfNotFound, postJson } from "../parts/api.js";
import { cardSection, pageHeading } from "../parts/components.js";
import { checkboxField, checkboxInput, choiceGroup, errorAlert, formButton, h, hiddenLegend, isolatedText, linkButton, paragraph, radioField, replaceContent, strongText } from "../parts/dom.js";
import { warningHint } from "../parts/icons.js";
import { t } from "../parts/translation.js";
import { currentSession } from "../session.js";

export const title = t`Connect an app`;

/** @param {HTMLElement} main @param {import("../page-types.js").PageLocation} place @param {AbortSignal} signal */
export async function show(main, { path: secret }, signal) {
  const url = `/auth/app-logins/${encodeURIComponent(secret.slice(1) || "none")}`;
  const showResult = (/** @type {string} */ text) => replaceContent(main, pageHeading(title), h("p", { role: "status" }, text));
  /** @type {{name: string, address: string, is_home: boolean} | null} */
  const app = await getJson(url, signal).catch(nullIfNotFound);
  if (!app) return showResult(t`This request has expired or was already approved. Start again in the app.`);
  const isPerson = currentSession().person.login === "person";
  const choice = folderChoice();
  const folderArea = h("div", { class: "stack" }, !isPerson && choice.element);
  /** @param {string} label @param {HTMLElement[]} parts */
  const scope = (label, ...parts) => radioField({ name: "scope", checked: !parts.length, onchange: () => folderArea.replaceChildren(...parts) }, label);
  const warning = warningHint(t`If a desktop app had other folders before, remove its account there first. Otherwise, it uploads them into this folder.`);
  const serverTree = checkboxInput({ checked: !app.is_home });
  const errorMessage = errorAlert();
  /** @param {Event} event */
  const approve = async (event) => {
    event.preventDefault();
    await postJson(url, { path: choice.element.isConnected ? choice.path() : null, is_home: !serverTree.checked }).then(
      () => showResult(t`The app is connected. Return to it now. You can revoke it under Devices.`),
      (error) => (errorMessage.textContent = error.message),
    );
  };
  const form = h(
    "form",
    { class: "stack settings", onsubmit: approve },
    paragraph(strongText(isolatedText(displayName(app.name))), t` at ${app.address} asks to read and change your files.`),
    warningHint(t`Approve only if you have just started this in the app yourself. If someone sent you this link, they would get your files.`),
    isPerson && choiceGroup(hiddenLegend(t`What the app gets`), scope(t`All my folders`), scope(t`One folder`, warning, choice.element)),
    folderArea,
    checkboxField(serverTree, t`Show the server's full paths`),
    !app.is_home && h("p", { class: "hint" }, t`An app of this name had full paths before. If it still has its files, a change would duplicate them.`),
    errorMessage,
    h("div", null, formButton(t`Approve`), " ", linkButton("#/files", t`Cancel`)),
  );
  replaceContent(main, pageHeading(title), cardSection(t`An app wants to sign in`, [], form));
}
