"""Translates access options for a key or user into API rules.

    --read docs            read and list the folder or file, and everything in it
    --write docs           also create, change and delete
    --deny docs/private    no access, also after it is renamed or moved
    --rule '/a/*.txt=-r--l---'    a raw API rule; these come first, in the given order

*The longest path wins*, regardless of option order. For equal paths, the stricter option wins.
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Annotated, Final

from aeorsync.cli.admin.unmatched_paths import warn_of_unmatched_globs
from aeorsync.cli.commands import UsageError, option
from aeorsync.cli.file_client import validate_path_argument
from aeorsync.cli.output.text import join_printable
from aeorsync.cli.printing import print_warning
from aeorsync.config.requests import send_request
from aeorsync.config.settings import TargetNode
from aeorsync.core.auth.access import subtree_rules
from aeorsync.core.dicts import without_none
from aeorsync.core.paths import parse, to_names
from aeorsync.errors import AeorError
from aeorsync.runtime.redact import escape_unprintable

if TYPE_CHECKING:
    from aeorsync.core.auth.api_keys import KeyRule
    from aeorsync.remote.admin import JsonOf
    from aeorsync.wire.users import UserReply

_NO_ACCESS: Final = "--------"
_READ: Final = "-r--l---"
_WRITE: Final = "crudl---"


@dataclass(frozen=True)
class AccessOptions:
    """The options that set the permissions of a key or user."""

    rule: Annotated[
        list[str] | None, option("--rule GLOB=FLAGS", "A raw rule, such as '/a/**=-r--l---'.")
    ] = None
    read: Annotated[
        list[str] | None, option("--read PATH", "Allow reading and listing this path.")
    ] = None
    write: Annotated[
        list[str] | None,
        option(
            "--write PATH", "Allow reading, listing, creating, changing and deleting in this path."
        ),
    ] = None
    deny: Annotated[
        list[str] | None,
        option(
            "--deny PATH",
            "Deny access to this path, overriding its parent folders. Follows renames.",
        ),
    ] = None

    def to_api_rules(self) -> list[dict[str, str]] | None:
        """Return the API rules for these options, or None if no option was given."""
        if self == AccessOptions():
            return None
        api_rules = [_parse_raw_rule(text) for text in self.rule or ()]
        words = [(_NO_ACCESS, self.deny), (_READ, self.read), (_WRITE, self.write)]
        path_rules = [
            (_path_components(path), flags) for flags, paths in words for path in paths or ()
        ]
        # The sort is stable, so for equal paths the stricter option comes first.
        for names, flags in sorted(path_rules, key=lambda one: -len(one[0])):
            api_rules += [{glob: permitted} for glob, permitted in subtree_rules(names, flags)]
        return api_rules

    def patch_fields(self) -> dict[str, object]:
        """Return the fields that change a user. Denials alone add to the rules, others replace."""
        if self.deny and not (self.rule or self.read or self.write):
            hidden = absolute_paths(self.deny)
            if "/" not in hidden:
                return {"hide": hidden}
        return self.rule_fields()

    def rule_fields(self) -> dict[str, object]:
        """Return the request fields that set the rules. Denials follow their files and folders."""
        rules = self.to_api_rules()
        followed = absolute_paths(self.deny) if self.deny else None
        return without_none({"rules": rules, "follow": followed})


def absolute_paths(arguments: Iterable[str]) -> list[str]:
    """Return the paths on the node that some arguments name."""
    return ["/" + "/".join(_path_components(path)) for path in arguments]


def patch_user(
    node: TargetNode, url_path: str, body: dict[str, object], *, limits_access: bool
) -> JsonOf[UserReply]:
    """Change a user, and warn of the folders that the change takes away."""
    reply: JsonOf[UserReply] = send_request(
        node, "PATCH", url_path, body, limits_access=limits_access
    )
    if reduced := reply.get("reduced"):
        text = (
            f"warning: {escape_unprintable(reply['username'])} lost some or all access to "
            f"{join_printable(reduced)}."
        )
        if reply["rules"] or reply["bounds"]:
            text += (
                "\nRules limit own folders and shares too, and suspend an administrator's role."
                "\nTo remove all rules, use --no-rules."
            )
        print_warning(text)
    return reply


def warn_of_unmatched_denials(
    node: TargetNode, api_rules: Sequence[Mapping[str, str]] | None
) -> None:
    """Warn of each rule that denies a path which the node does not have."""
    denied = (
        glob for rule in api_rules or () for glob, flags in rule.items() if flags == _NO_ACCESS
    )
    warn_of_unmatched_globs(node, "the denial", denied)


def format_rules(rules: Sequence[JsonOf[KeyRule]]) -> str:
    """Format the rules from a node's response, one per line."""
    lines: list[str] = []
    last = ("", "")
    for rule in rules:
        glob, flags = rule["glob"], rule["permitted"]
        if last == (glob.removesuffix("/**"), flags) and glob.endswith("/**"):
            lines[-1] += " and inside"
        else:
            lines.append(f"{flags} {glob}")
        last = (glob, flags)
    return "\n".join(lines)


def _parse_raw_rule(text: str) -> dict[str, str]:
    glob, equals, flags = text.rpartition("=")
    if not equals:
        raise UsageError(f"--rule {text}: expected GLOB=FLAGS, such as '/a/**=-r--l---'")
    return {glob: flags}


def _path_components(path: str) -> list[str]:
    validate_path_argument(path)
    try:
        return to_names(parse(path))
    except AeorError as error:
        raise UsageError(f"{path!r:.80}: {error.message}") from error
