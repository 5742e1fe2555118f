/**
 * The pages by name, in navigation order. A page is a module with a `show` function, which renders into `main` and
 * stops all work when `signal` aborts. Each page belongs to a section of the navigation.
 *
 * @typedef {object} Page
 * @property {keyof typeof SECTIONS} section the first page of a section is the one that the navigation opens
 * @property {string} [tab] its name among the tabs of its section; without one, other pages link to it
 * @property {() => boolean} [isAllowed] whether the signed-in user may open it
 * @property {() => Promise<import("./page-types.js").PageModule>} load
 */

import { PLACE_TITLES, folderHref, ownFolder } from "./files/places.js";
import { t } from "./parts/translation.js";
import { currentSession, isAdministrator, isMember } from "./session.js";

/** @satisfies {Record<string, {name: string, icon: import("./parts/icons.js").IconName}>} */
export const SECTIONS = /** @type {const} */ ({
  files: { name: t`Files`, icon: "files" },
  activity: { name: t`Activity`, icon: "activity" },
  sharing: { name: t`Sharing`, icon: "guest" },
  devices: { name: t`Devices`, icon: "devices" },
  settings: { name: t`Settings`, icon: "access" },
  server: { name: t`Server`, icon: "cluster" },
  attention: { name: t`Attention`, icon: "alert" },
});

const hasHome = () => !!ownFolder();

/** @type {Record<string, Page>} */
export const PAGES = {
  home: { section: "files", tab: PLACE_TITLES.home, isAllowed: hasHome, load: async () => ({ title: PLACE_TITLES.home, show: () => location.replace(folderHref(ownFolder() ?? "/")) }) },
  shared: { section: "files", tab: PLACE_TITLES.shared, isAllowed: hasHome, load: () => import("./sharing/received.js") },
  files: { section: "files", tab: PLACE_TITLES.files, load: () => import("./files/page.js") },
  history: { section: "files", load: () => import("./history/page.js") },
  activity: { section: "activity", load: () => import("./history/activity.js") },
  conflicts: { section: "activity", load: () => import("./conflicts/page.js") },
  sharing: { section: "sharing", load: () => import("./sharing/page.js") },
  devices: { section: "devices", load: () => import("./devices/page.js") },
  approve: { section: "devices", load: () => import("./devices/approve.js") },
  settings: { section: "settings", tab: t`General`, load: () => import("./settings/page.js") },
  keys: { section: "settings", tab: t`API keys`, isAllowed: () => !isMember(), load: () => import("./access/page.js") },
  server: { section: "server", tab: t`Overview`, isAllowed: isAdministrator, load: () => import("./overview.js") },
  "at-risk": { section: "server", isAllowed: isAdministrator, load: () => import("./cluster/at-risk.js") },
  cluster: { section: "server", tab: t`Nodes`, isAllowed: isAdministrator, load: () => import("./cluster/page.js") },
  snapshots: { section: "server", tab: t`Snapshots`, isAllowed: isAdministrator, load: () => import("./snapshots.js") },
  upkeep: { section: "server", tab: t`Maintenance`, isAllowed: isAdministrator, load: () => import("./maintenance/page.js") },
  attention: { section: "attention", load: () => import("./attention/page.js") },
};

/** Returns the pages that the signed-in user may open. */
export const availablePages = () => Object.entries(PAGES).filter(([, page]) => page.isAllowed?.() ?? true);

/** Returns the page for a name in an address, which may be that of an earlier version. @param {string} name */
export function resolvePage(name) {
  const allowed = availablePages().map(([page]) => page);
  const startPage = currentSession().person.name ? "home" : "server";
  const candidates = name === "access" ? ["keys", "sharing"] : [name || startPage];
  return candidates.find((page) => allowed.includes(page)) ?? allowed[0];
}
