/** Shows a new key once, with its visible files and setup instructions for a browser or a program. */
import { encodePath, postJson, requestJson } from "../parts/api.js";
import { loopbackWarning } from "../parts/components.js";
import { copyableText, openDialog } from "../parts/dialogs.js";
import { choiceGroup, footerRow, h, primaryButton, radioField, replaceContent, softParagraph, stack } from "../parts/dom.js";
import { formatDate, shellQuote } from "../parts/formatting.js";
import { warningHint } from "../parts/icons.js";
import { isLoopbackUrl } from "../parts/nodes.js";
import { showError } from "../parts/notices.js";
import { t } from "../parts/translation.js";
import { currentSession } from "../session.js";
import { describeRules, rulesToGrants } from "./rules.js";
import { visibleFilesBrowser } from "./visible-files.js";

/** @typedef {import("../api-types.js").Rule} Rule @typedef {import("../parts/dom.js").Child} Child */

/** @param {string} key @param {string} label @param {Rule[]} rules */
export function showNewKey(key, label, rules) {
  const url = currentSession().node_url || location.origin;
  const path = rulesToGrants(rules)?.find(({ level }) => !["none", "drop"].includes(level))?.path ?? "/";
  /** The new key's token, which is never stored. @type {Promise<{Authorization: string}>} */
  const authHeaders = postJson("/auth/token", { api_key: key }).then(({ token }) => ({
    Authorization: `Bearer ${token}`,
  }));
  const container = stack();
  /** @type {[string, () => Promise<Child[]>][]} */
  const usageOptions = [
    [t`In a browser`, async () => browserInstructions(await authHeaders)],
    [t`From a program`, async () => apiInstructions(url, path, key)],
  ];
  const choose = async (/** @type {number} */ optionIndex) => replaceContent(container, ...(await usageOptions[optionIndex][1]()), isLoopbackUrl(url) && loopbackWarning());
  const visibleFiles = h("details", null, h("summary", null, t`Files visible to this key`));
  visibleFiles.addEventListener(
    "toggle",
    () =>
      authHeaders
        .then((headers) => visibleFilesBrowser(headers, rules.length ? describeRules(rules) : t`do everything its owner can do`))
        .then((fileBrowser) => visibleFiles.append(fileBrowser), showError),
    { once: true },
  );
  openDialog(
    t`The key “${label}” is ready`,
    (close) => [
      copyableText(key, t`New API key`),
      warningHint(t`Copy the key now. It will not be shown again, because the node stores only its hash.`),
      choiceGroup(
        h("legend", null, t`How will it be used?`),
        usageOptions.map(([name], optionIndex) =>
          radioField({ name: "way", checked: optionIndex === 0, onchange: () => choose(optionIndex).catch(showError) }, name),
        ),
      ),
      container,
      visibleFiles,
      footerRow(primaryButton(close, t`I have saved the key`)),
    ],
    { wide: true },
  );
  choose(0).catch(showError);
}

/** @param {{Authorization: string}} headers */
async function browserInstructions(headers) {
  const { url, expires_at: expiresAt } = await requestJson("POST", "/console/links", { headers });
  return [
    copyableText(url, t`Sign-in link`),
    softParagraph(t`Send this link. It can be used once and expires ${formatDate(expiresAt)}. After that, sign in with the key.`),
  ];
}

/** @param {string} url @param {string} path @param {string} key */
async function apiInstructions(url, path, key) {
  const listing = `${url}/files${path === "/" ? "" : encodePath(path)}/`;
  return [
    copyableText(`curl -H "Authorization: Bearer ${key}" ${shellQuote(listing)}`, t`Example request`),
    softParagraph(t`This request lists the files. Any HTTP client can use the key in the same way.`),
  ];
}
