"""Asks which nodes were lost, and tells the owner what a cleanup ends.

A *cleanup* (`core.auth.rotation.Cleanup`) shuts out the lost nodes when the signing key is
replaced. ``aeorsync key rotate`` and ``aeorsync key import`` share these parts.
"""

import sys
from collections.abc import Iterator, Mapping, Sequence

from msgspec.structs import replace
from rich.text import Text

from aeorsync.cli.commands import UsageError
from aeorsync.cli.output.confirm import ask_yes_no
from aeorsync.cli.printing import print_notice, print_warning
from aeorsync.config.profiles import Profile, Profiles
from aeorsync.core.addresses import is_loopback_url
from aeorsync.core.auth.api_keys import PREFIX
from aeorsync.core.auth.cluster_ca import get_cluster_ca
from aeorsync.core.auth.tokens import SigningKey
from aeorsync.core.labels import name_choices
from aeorsync.core.times import utc_datetime
from aeorsync.errors import AeorError
from aeorsync.node.operations.lost_nodes import NodeChoice, names_to_remove
from aeorsync.node.storage.rotation_files import CleanupResult, KnownMember
from aeorsync.runtime.redact import escape_unprintable


def choose_nodes(
    members: Mapping[int, KnownMember], keep: Sequence[str], lost: Sequence[str]
) -> NodeChoice:
    """Ask about each member that the options do not name. None is kept without being chosen."""
    removed = {node_id for node_id, member in members.items() if member.is_removed}
    kept_ids = {_find_member(members, name, is_lost=False) for name in keep}
    lost_ids = {_find_member(members, name, is_lost=True) for name in lost} | removed
    if contradicted := kept_ids & lost_ids:
        name = members[min(contradicted)].name
        raise UsageError(f"{name} is lost or removed, so it cannot be kept; nothing was changed")
    undecided = sorted(members.keys() - kept_ids - lost_ids)
    if undecided and not sys.stdin.isatty():
        names = ", ".join(members[node_id].name for node_id in undecided)
        raise UsageError(
            f"name each other node with --keep or --lost: {names}; nothing was changed"
        )
    for node_id in undecided:
        if _ask_if_kept(members, node_id):
            kept_ids.add(node_id)
        else:
            lost_ids.add(node_id)
    return NodeChoice(tuple(sorted(kept_ids)), tuple(sorted(lost_ids)))


def _find_member(members: Mapping[int, KnownMember], name: str, *, is_lost: bool) -> int:
    """Return the id of the member that has this id, or of the only one that has had this name."""
    for node_id in members:
        if str(node_id) == name:
            return node_id
    if all(member.name != name for member in members.values()):
        names = ", ".join(member.name for member in members.values() if not member.is_removed)
        text = f"no other node is named {name}; nothing was changed"
        raise UsageError(f"{text}. The other nodes: {names or 'none'}")
    # A node that took the name of another member is shown with a suffix.
    matches = [
        node_id for node_id in members if members[node_id].name in name_choices(node_id, name)
    ]
    if not is_lost:  # a removed node cannot be kept, so the name cannot mean it
        matches = [node_id for node_id in matches if not members[node_id].is_removed] or matches
    if len(matches) > 1:
        matches.sort(key=lambda node_id: members[node_id].joined_at)
        choices = "; ".join(_describe_member(node_id, members[node_id]) for node_id in matches)
        raise UsageError(
            f"{len(matches)} nodes have had the name {name}; nothing was changed. Give the id of "
            f"the one that you mean, in place of its name: {choices}"
        )
    return matches[0]


def _describe_member(node_id: int, member: KnownMember) -> str:
    details = f"id {node_id}, joined on {utc_datetime(member.joined_at):%Y-%m-%d at %H:%M} UTC"
    return f"{details}, removed already" if member.is_removed else details


def _ask_if_kept(members: Mapping[int, KnownMember], node_id: int) -> bool:
    member = members[node_id]
    name = escape_unprintable(member.name)
    for other_id, other in members.items():
        is_namesake = other.name in name_choices(other_id, member.name) or (
            member.name in name_choices(node_id, other.name)
        )
        if other_id != node_id and is_namesake:
            print_notice(f"Another node has had this name ({_describe_member(other_id, other)}).")
    details = _describe_member(node_id, member)
    return ask_yes_no(f"Is {name} ({details}) your node, and still in your hands?")


def print_what_ends(members: Mapping[int, KnownMember], lost: Sequence[int], where: str) -> None:
    """Print what a cleanup will end, and what it will keep."""
    print_notice(f"{where}, this revokes:")
    print_notice("  - the signing key, and the certificate authority of --tls auto")
    print_notice("  - all root keys, public links and open invitations")
    for name in names_to_remove(members, lost).values():
        print_notice(f"  - the membership of {name}, permanently")
    print_notice("Devices, passwords, app passwords and limited keys keep working.")


def render_root_key(root_key: str) -> list[Text]:
    """Render a new root key."""
    return [
        Text("New root key, shown only this once. Keep it safe:"),
        Text(f"  {root_key}", "bold yellow"),
    ]


def renew_logins(result: CleanupResult, root_key: str, signing_key: SigningKey) -> None:
    """Give the new root key to this user's stored logins whose root key was revoked."""
    # The text of a key begins with the first 16 hex digits of its id.
    revoked_prefixes = tuple(f"{PREFIX}{key_id.hex[:16]}_" for key_id in result.root_keys)
    profiles = Profiles.for_current_user()
    try:
        for profile in profiles.all():
            if profile.key is not None and profile.key.startswith(revoked_prefixes):
                _renew_login(profiles, replace(profile, key=root_key), signing_key)
    except AeorError as error:
        print_warning(f"Your stored logins were not updated: {error.message}")


def _renew_login(profiles: Profiles, renewed: Profile, signing_key: SigningKey) -> None:
    """Store a login with its new key, unless it could send that key to a lost node.

    Two kinds of login cannot reach a lost node. One that trusts the cluster's CA is given the new
    CA, which no lost node has. One with a loopback address stays on this machine.
    """
    if renewed.cluster_ca is not None and renewed.pinned_cluster() is not None:
        authority = get_cluster_ca(signing_key)
        ca_file = profiles.replace_ca_certificate(
            renewed.cluster_ca, authority.fingerprint, authority.certificate
        )
        renewed = replace(renewed, cluster_ca=ca_file)
    elif not is_loopback_url(renewed.url):
        print_notice(f"Your login to {renewed.url} has ended. Log in again, at a remaining node.")
        return
    profiles.save(renewed)
    print_notice(f"Your login to {renewed.url} now uses the new root key.")


def render_tasks(tasks: Sequence[str]) -> Iterator[Text]:
    """Render the tasks that remain after a cleanup."""
    yield Text("\nWhat only you can do:", "bold")
    for task in tasks:
        yield Text(f"  - {escape_unprintable(task)}")
