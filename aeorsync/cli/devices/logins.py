"""Stores logins, and asks before a synced folder or a mount gets another one."""

from pathlib import Path
from urllib.parse import urlsplit

from aeorsync.cli.output.confirm import confirm_at_terminal
from aeorsync.cli.printing import print_escaped_warning
from aeorsync.config import settings_file
from aeorsync.config.folders import SyncFolder
from aeorsync.config.profiles import DEFAULT_PROFILE, Profile, Profiles
from aeorsync.config.settings import TargetNode
from aeorsync.config.values import CommandError
from aeorsync.device.setup.logins import (
    add_login,
    folders_using,
    is_refused,
    is_same_server,
    listed_folders_using,
    needs_new_login,
    person_of,
    pinned_cluster,
    renew_login,
    require_same_person,
    save_copy,
    target_of,
    update_records,
)
from aeorsync.device.setup.redeemed_code import forget_code_of_other_key
from aeorsync.errors import StartupError


def replace_login(name: str, node: TargetNode, *, is_named: bool, is_api_key: bool) -> Path:
    """Store the result of ``aeorsync login``, and return the file.

    ``is_named`` means that the user chose the profile, and ``is_api_key`` that they gave the key.

    the new login is for          what happens first
    --------------------          ------------------
    the same server, another key  folders keep the old key, unless the new one only renews it
    another address, not named    the old login is kept under its host's name, if it is needed
    another server                the user confirms that the profile's folders move to it
    """
    profiles = Profiles.for_current_user()
    old = profiles.get(name)
    new = Profile(name, node.url, node.key, node.cluster_ca)
    keeps_server = old is not None and is_same_server(old, new)
    if old and keeps_server and old.key != new.key and folders_using(old):
        _protect_folders(old, new, is_api_key=is_api_key)
    if old and old.url != new.url and not is_named:
        is_only_copy = old.key not in {None, new.key} or old.undecryptable_key
        if is_only_copy or listed_folders_using(old):
            _set_aside(old, urlsplit(old.url).hostname or "node")
    if not keeps_server:
        _confirm_takeover(folders_using(new))
    forget_code_of_other_key(new.key)
    return profiles.save(new)


def _protect_folders(old: Profile, new: Profile, *, is_api_key: bool) -> None:
    """Free a profile from its folders, unless the new key only renews the old one."""
    person = person_of(target_of(old))
    newcomer = person_of(target_of(new))
    if person is not None and person == newcomer:
        return
    is_key_rotation = is_api_key and person is None and newcomer is None
    if is_key_rotation or is_refused(old, target_of(new)):
        _confirm_takeover(folders_using(old))
        return
    if listed_folders_using(old):
        _set_aside(old, person or "previous")
    if remaining := folders_using(old):  # their command lines select this profile
        name = save_copy(new, newcomer or "new")
        raise CommandError(
            f"the login was not replaced, because {', '.join(remaining)} syncs with it. Yours is "
            f"stored beside it: add --profile {name} to your commands, also to aeorsync logout"
        )


def _confirm_takeover(folders: list[str]) -> None:
    """Say that folders get a login that may be someone else's, and ask in a terminal."""
    if folders:
        print_escaped_warning(f"This login will also sync {', '.join(folders)}.")
        confirm_at_terminal(
            "Is that intended? If not, log in with --profile NAME.", assume_yes=False
        )


def store_login(node: TargetNode, local: Path, entry: SyncFolder | None) -> Profile:
    """Return the stored login with the key of ``node``, creating it if necessary.

    ``entry`` is the folder's entry if it is listed already.
    """
    if entry is not None and entry.remote.url != node.url:
        require_same_person(entry, node)
    return renew_login(node) or add_login(node, _claim_profile_name(node, local, entry))


def _claim_profile_name(node: TargetNode, local: Path, entry: SyncFolder | None) -> str:
    """Return the name for a new login, and free the default name if its login is refused."""
    new = Profile(DEFAULT_PROFILE, node.url, node.key, node.cluster_ca)
    if entry is not None and needs_new_login(entry, node):
        new = new.renamed(entry.profile or DEFAULT_PROFILE)
        _confirm_takeover([folder for folder in folders_using(new) if folder != str(local)])
        return new.name
    profiles = Profiles.for_current_user()
    default = profiles.get(DEFAULT_PROFILE)
    cluster = pinned_cluster(node)
    if default and cluster and default.pinned_cluster() == cluster and is_refused(default, node):
        _set_aside(default, "previous")  # commands would otherwise keep using the revoked key
        default = None
    if default is None and set(folders_using(new)) <= {str(local)}:
        return DEFAULT_PROFILE
    return profiles.unused_name(f"{urlsplit(node.url).hostname}-{local.name}")


def _set_aside(login: Profile, preferred_name: str) -> None:
    """Copy a login to another profile, and move its listed folders there."""
    name = save_copy(login, preferred_name)
    print_escaped_warning(f"the earlier login to {login.url} is kept as profile {name}")
    for local in listed_folders_using(login):
        try:
            settings_file.update(None, local, profile=name)
        except StartupError as error:
            print_escaped_warning(f'{local} needs profile = "{name}": {error.message}')
        else:
            update_records(local, name)
            print_escaped_warning(f"{local} keeps that login")
