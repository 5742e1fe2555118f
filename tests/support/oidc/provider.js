/** Runs oidc-provider with one client. Its sign-in page believes any claims, and forgets the account afterwards. */
import { generateKeyPairSync } from "node:crypto";
import { createServer } from "node:http";
import Provider from "oidc-provider";

const { port, client } = JSON.parse(process.env.PROVIDER_SETTINGS);
const PAGE = `<!doctype html><link rel="icon" href="data:,"><title>Provider</title>
<form><label>Account <input name="sub"></label><label>Group <input name="group"></label><button>Allow</button></form>`;
const accounts = new Map();

const provider = new Provider(`http://localhost:${port}`, {
  clients: [client],
  jwks: { keys: [generateKeyPairSync("rsa", { modulusLength: 2048 }).privateKey.export({ format: "jwk" })] },
  claims: { profile: ["preferred_username"], email: ["email"], groups: ["groups"] },
  features: { devInteractions: { enabled: false } },
  pkce: { required: () => true },
  findAccount: (_, accountId) => ({ accountId, claims: () => accounts.get(accountId) }),
});
const serveProvider = provider.callback();

async function interact(request, response) {
  const query = new URL(request.url, "http://localhost").searchParams;
  const sub = query.get("sub");
  if (sub === null) return response.setHeader("Content-Type", "text/html").end(PAGE);
  if (!sub) return provider.interactionFinished(request, response, { error: "access_denied", error_description: "no account was chosen" });
  accounts.set(sub, { sub, preferred_username: query.get("name") ?? sub, groups: query.getAll("group") });
  const grant = new provider.Grant({ accountId: sub, clientId: client.client_id });
  grant.addOIDCScope((await provider.interactionDetails(request, response)).params.scope);
  await provider.interactionFinished(request, response, { login: { accountId: sub }, consent: { grantId: await grant.save() } });
}

createServer((request, response) => {
  request.headers.cookie = request.headers.cookie?.replace(/_session[^;]*;?/g, "");
  (request.url.startsWith("/interaction/") ? interact : serveProvider)(request, response);
}).listen(port, "127.0.0.1", () => console.log("ready"));
