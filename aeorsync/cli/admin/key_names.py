"""Finds API keys by name, and warns of keys that are named after the same computer."""

import re
from contextlib import suppress
from typing import TYPE_CHECKING, Final

from aeorsync.cli.printing import print_warning
from aeorsync.cli.suggested_commands import node_command
from aeorsync.config.requests import send_request
from aeorsync.config.settings import Exit, TargetNode
from aeorsync.config.values import CommandError
from aeorsync.runtime.clock import SystemClock
from aeorsync.runtime.redact import escape_unprintable

if TYPE_CHECKING:
    from aeorsync.remote.admin import JsonOf
    from aeorsync.wire.keys import KeyItem, KeysReply

_MIN_ID_PREFIX: Final = 8
_NUMBER_SUFFIX: Final = re.compile(r" [0-9]+\Z")


def list_all_users_keys(node: TargetNode) -> JsonOf[KeysReply] | None:
    """Return the keys of all users; None unless the caller is root without rules."""
    try:
        return send_request(node, "GET", "/auth/keys/admin")
    except CommandError as error:
        if error.exit_code != Exit.NODE_REFUSED:
            raise
        return None


def list_visible_keys(node: TargetNode) -> JsonOf[KeysReply]:
    """Return the keys that the caller may see: those of all users, or only its own."""
    return list_all_users_keys(node) or send_request(node, "GET", "/auth/keys")


def key_state(key: JsonOf[KeyItem], now: int) -> str:
    """Return ``works``, ``revoked`` or ``expired``."""
    if key["is_revoked"]:
        return "revoked"
    return "works" if now < key["expires_at"] else "expired"


def is_id_prefix(name: str, key_id: str) -> bool:
    """Whether a name is an id, or a long enough beginning of it."""
    return len(name) >= _MIN_ID_PREFIX and key_id.startswith(name.lower())


def ambiguous_name_error(name: str, ids: list[str], plural: str) -> CommandError:
    """Return the error for a name that matches several keys or devices."""
    text = f"{name} matches {len(ids)} {plural}; nothing was changed"
    return CommandError(f"{text}. Give a full id instead: {', '.join(ids)}")


def find_key(node: TargetNode, name: str) -> JsonOf[KeyItem]:
    """Return the key that the user named, which may be revoked or expired."""
    keys = list_visible_keys(node)["items"]
    by_id = [one for one in keys if one["key_id"] == name.lower()]
    by_start = [one for one in keys if is_id_prefix(name, one["key_id"])]
    by_label = [one for one in keys if one["label"] == name]
    # A new key often gets the label of a revoked one.
    working = [one for one in by_label if key_state(one, SystemClock().now_ms()) == "works"]
    found = by_id or [*by_start, *(one for one in working or by_label if one not in by_start)]
    if len(found) == 1:
        return found[0]
    if found:
        raise ambiguous_name_error(name, [one["key_id"] for one in found], "keys")
    text = f"there is no key {name}; see aeorsync keys list --revoked"
    raise CommandError(text, Exit.NOT_FOUND)


def warn_of_numbered_keys(node: TargetNode, revoked_id: str, label: str | None) -> None:
    """Name the valid keys whose label differs from a revoked key's only by a number.

    A computer gets ``laptop``, ``laptop 2`` and so on if it is invited several times without TLS.
    Another computer of the same name gets such a label too.
    """
    if not label:
        return
    # The revocation has succeeded, so a failed check must not fail the command.
    with suppress(CommandError):
        now, computer = SystemClock().now_ms(), _NUMBER_SUFFIX.sub("", label)
        visible = list_visible_keys(node)["items"]
        user_ids = {key["user_id"] for key in visible if key["key_id"] == revoked_id}
        keys = [key for key in visible if key_state(key, now) == "works"]
        labels = [key["label"] for key in keys]
        for key in keys:
            other = key["label"] or ""
            if "public_link" in key or key["key_id"] == revoked_id:
                continue
            if key.get("login") and key["user_id"] not in user_ids:
                continue
            if other != label and _NUMBER_SUFFIX.sub("", other) == computer:
                name = other if labels.count(other) == 1 else key["key_id"]
                text = (
                    f'warning: the key "{escape_unprintable(other)}" still works. If it is on the '
                    f"same computer, run: {node_command(node, 'keys', 'revoke', name)}"
                )
                print_warning(text)
