/** The page's token. It is stored for this tab only, and is valid until the desktop app exits. */
import { postJson, requestJson } from "/console/js/parts/api.js";

const TOKEN_KEY = "desktop-token";
const LINK_FRAGMENT = "#link=";
/** Announces that the server's state has changed, so the page should fetch it again. */
export const CHANGED_EVENT = "desktop-changed";

export const hasToken = () => sessionStorage.getItem(TOKEN_KEY) !== null;
export const forgetToken = () => sessionStorage.removeItem(TOKEN_KEY);
export const isLink = () => location.hash.startsWith(LINK_FRAGMENT);

/** Exchanges the link in the URL for a token. @returns {Promise<string>} the link's destination */
export async function redeemLink() {
  const link = location.hash.slice(LINK_FRAGMENT.length);
  history.replaceState(null, "", "/");
  const { token, destination } = await postJson("/desktop/session", { link });
  sessionStorage.setItem(TOKEN_KEY, token);
  return destination;
}

/** Returns the headers that authorize a request, and name its folder. @param {string | null} folderId */
export const requestHeaders = (folderId) => ({
  Authorization: `Bearer ${sessionStorage.getItem(TOKEN_KEY)}`,
  ...(folderId === null ? {} : { "X-Desktop-Folder": folderId }),
});

/**
 * Calls a route below `/desktop/`.
 *
 * @param {string} method @param {string} route @param {string | null} [folderId] @param {unknown} [json]
 * @returns {Promise<any>}
 */
export async function callPage(method, route, folderId = null, json = undefined) {
  try {
    return await requestJson(method, `/desktop/${route}`, { json, headers: requestHeaders(folderId) });
  } finally {
    if (method !== "GET") dispatchEvent(new Event(CHANGED_EVENT));
  }
}
