/** Shows short instructions for connecting other programs and systems to a folder over WebDAV. */
import { encodePath } from "../parts/api.js";
import { loopbackWarning } from "../parts/components.js";
import { copyableText, doneFooter, openDialog } from "../parts/dialogs.js";
import { choiceGroup, h, paragraph, radioField, replaceContent, softParagraph, stack } from "../parts/dom.js";
import { shellQuote } from "../parts/formatting.js";
import { isLoopbackUrl } from "../parts/nodes.js";
import { t } from "../parts/translation.js";
import { currentSession } from "../session.js";

/** @typedef {import("../parts/dom.js").Child} Child */

/** @type {[string, (url: string) => [string, string]][]} */
const CLIENT_INSTRUCTIONS = [
  ["Mac", (url) => [url, t`In Finder, choose Go > Connect to Server and paste this address.`]],
  ["Windows", (url) => [`net use * ${url} /user:me *`, windowsInstructions(url)]],
  ["Linux", (url) => [url.replace("http", "dav"), t`In Files, open Other Locations. In Dolphin, replace dav with webdav.`]],
  ["rclone", (url) => [`rclone config create files webdav url=${shellQuote(url)} vendor=owncloud user=me`, t`Then run: rclone config password files pass PASSWORD`]],
  [t`Other app`, (url) => [url, t`Select WebDAV in the app's settings and enter this address.`]],
];

/** @param {string} url */
const windowsInstructions = (url) =>
  url.startsWith("https:")
    ? t`Run this in a command prompt. Windows must trust the certificate, and limits files to 50 MB.`
    : t`Windows does not send passwords without HTTPS. Start the server with --tls auto first.`;

/** @param {() => void} close */
function passwordInstructions(close) {
  const { person } = currentSession();
  if (person.is_sso) return paragraph(t`When prompted, enter your name and an app password. A browser that used single sign-on cannot create one, so first sign in with a code from Devices.`);
  return paragraph(
    person.name ? t`When prompted, enter your name and an app password. You can ` : t`When prompted, enter any username and use an API key as the password. You can `,
    h("a", { href: person.name ? "#/settings" : "#/keys", onclick: close }, person.name ? t`create an app password` : t`create a key`),
    ".",
  );
}

/** @param {string} path */
export function openWebDavDialog(path) {
  const { public_url: publicUrl, node_url: nodeUrl } = currentSession();
  const base = publicUrl || nodeUrl || location.origin;
  const url = `${base}/dav${path === "/" ? "" : encodePath(path)}/`;
  const container = stack();
  const choose = (/** @type {number} */ at) => {
    const [text, description] = CLIENT_INSTRUCTIONS[at][1](url);
    replaceContent(container, copyableText(text, t`Address or command`), softParagraph(description));
  };
  choose(0);
  openDialog(
    t`Connect with WebDAV`,
    (close) => [
      choiceGroup(
        h("legend", null, t`Client`),
        CLIENT_INSTRUCTIONS.map(([name], at) =>
          radioField({ name: "way", checked: at === 0, onchange: () => choose(at) }, name),
        ),
      ),
      container,
      passwordInstructions(close),
      isLoopbackUrl(url) && loopbackWarning(),
      doneFooter(close),
    ],
    { wide: true },
  );
}
