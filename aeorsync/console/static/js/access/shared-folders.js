/** Finds the folders that are shared with other people. */
import { currentSession } from "../session.js";

/** A rule for everything in one folder, whose path has no unescaped wildcard. */
const FOLDER_RULE = /^(\/(?:[^\\*?[{]|\\.)+)\/\*\*$/su;
/** A limited key cannot create users, so the keys of its guests are named "Person (device)". */
const GUEST_LABEL = /^(.+?) \(.+\)(?: \d+)?$/u;

/** @param {import("../api-types.js").ApiKey[]} keys @returns {{path: string, name: string}[]} each folder and person once */
export function sharedFolders(keys) {
  const found = keys.flatMap((key) => {
    if (key.is_revoked || key.expires_at < Date.now() || key.is_current || key.public_link || key.login) return [];
    const name = key.username === currentSession().username ? GUEST_LABEL.exec(key.label ?? "")?.[1] : key.username;
    if (!name) return [];
    return key.rules.flatMap((rule) => readableFolder(rule) ?? []).map((path) => ({ path, name }));
  });
  return [...new Map(found.map((one) => [`${one.name}\n${one.path}`, one])).values()];
}

/** Returns the folder to which the session's key is limited, if there is exactly one. @param {import("../api-types.js").ApiKey[]} keys */
export function onlyOwnFolder(keys) {
  const granting = keys.find((key) => key.is_current && !key.login)?.rules.filter(({ glob, permitted }) => glob.includes("*") && permitted.includes("r")) ?? [];
  return granting.length === 1 ? readableFolder(granting[0]) : undefined;
}

/** @param {import("../api-types.js").ApiKey["rules"][number]} rule */
const readableFolder = ({ glob, permitted }) => (permitted.includes("r") ? FOLDER_RULE.exec(glob)?.[1].replace(/\\(.)/gsu, "$1") : undefined);
