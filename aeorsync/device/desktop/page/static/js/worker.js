/**
 * The service worker that adds the token to the console's requests, including those for images, media and events, to
 * which a page cannot add headers. It stores nothing: it asks the tab that made the request.
 *
 * Documents, frames, scripts and stylesheets get no token, so a synced file can never be loaded as one of those.
 */
const scope = /** @type {any} */ (self);
const DATA_DESTINATIONS = ["", "image", "audio", "video"];
const NEEDS_NO_TOKEN = /^\/desktop\/|^\/console\/.*\.\w+$/;

scope.addEventListener("install", () => scope.skipWaiting());
scope.addEventListener("message", (/** @type {any} */ event) => event.waitUntil(scope.clients.claim()));
scope.addEventListener("fetch", (/** @type {any} */ event) => {
  /** @type {Request} */
  const request = event.request;
  const { origin, pathname } = new URL(request.url);
  const isData = request.mode !== "navigate" && DATA_DESTINATIONS.includes(request.destination);
  if (isData && origin === location.origin && !NEEDS_NO_TOKEN.test(pathname)) event.respondWith(sendWithToken(request, event.clientId));
});

/** @param {Request} request @param {string} clientId */
async function sendWithToken(request, clientId) {
  const client = await scope.clients.get(clientId);
  if (client?.type !== "window") return Response.error();
  const { port1, port2 } = new MessageChannel();
  client.postMessage(null, [port2]);
  /** @type {Record<string, string>} */
  const added = await new Promise((resolve) => (port1.onmessage = ({ data }) => resolve(data)));
  port1.close();
  const headers = new Headers(request.headers);
  for (const [name, value] of Object.entries(added)) headers.set(name, value);
  return fetch(new Request(request, { headers, mode: "cors", credentials: "omit" })).catch(() => Response.error());
}
