/** Says how programs and systems that know nothing of this node reach a folder: by WebDAV, in two lines each. */
import { encoded } from "../parts/api.js";
import { copyable, open } from "../parts/dialogs.js";
import { h, refill } from "../parts/dom.js";
import { icon } from "../parts/icons.js";
import { isLocal } from "../parts/nodes.js";
import { t } from "../parts/texts.js";
import { quoted } from "../parts/words.js";
import { who } from "../session.js";

/** @typedef {import("../parts/dom.js").Child} Child */

/** @type {[string, (url: string) => [string, string]][]} */
const SYSTEMS = [
  ["Mac", (url) => [url, t`In the Finder: Go, Connect to Server. Paste this address.`]],
  ["Windows", (url) => [`net use * ${url} /user:me *`, windows(url)]],
  ["Linux", (url) => [url.replace("http", "dav"), t`In Files: Other Locations. In Dolphin, write webdav for dav.`]],
  ["rclone", (url) => [`rclone config create node webdav url=${quoted(url)} vendor=owncloud user=me`, t`Then: rclone config password node pass KEY`]],
  [t`An app`, (url) => [url, t`Choose WebDAV in the settings of the app, and give it this address.`]],
];

/** @param {string} url */
const windows = (url) =>
  url.startsWith("https:")
    ? t`In a command prompt. Windows has to trust the certificate, and takes files of up to 50 MB.`
    : t`Windows sends no password without HTTPS: start this node with --tls auto first.`;

/** @param {string} path */
export function showConnect(path) {
  const base = who().node_url || location.origin;
  const url = `${base}/dav${path === "/" ? "" : encoded(path)}/`;
  const place = h("div", { class: "stack" });
  const choose = (/** @type {number} */ at) => {
    const [text, about] = SYSTEMS[at][1](url);
    refill(place, copyable(text, t`What to paste`), h("p", { class: "soft" }, about));
  };
  choose(0);
  open(
    t`Connect another program`,
    (close) => [
      h(
        "fieldset",
        { class: "ways" },
        h("legend", null, t`Which one?`),
        SYSTEMS.map(([name], at) =>
          h("label", null, h("input", { type: "radio", name: "way", checked: at === 0, onchange: () => choose(at) }), name),
        ),
      ),
      place,
      h(
        "p",
        null,
        t`It asks for a name and a password. Any name will do. The password is a key; `,
        h("a", { href: "#/access", onclick: close }, t`make one for it`),
        ".",
      ),
      isLocal(url) &&
        h(
          "p",
          { class: "hint" },
          icon("alert"),
          t`${location.hostname} leads to this machine alone. For another one, put the name or address of this machine there.`,
        ),
      h("footer", null, h("button", { class: "primary", onclick: close }, t`Done`)),
    ],
    { wide: true },
  );
}
