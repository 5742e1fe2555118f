"""Stores logins, so that a synced folder or a mount keeps the one that it has."""

import os
from contextlib import suppress
from pathlib import Path
from typing import Final
from urllib.parse import urlsplit

from msgspec.structs import replace

from aeorsync.cli.commands import UsageError
from aeorsync.cli.output.confirm import confirm_at_terminal
from aeorsync.cli.people.requests import fetch_person
from aeorsync.cli.printing import print_escaped_warning
from aeorsync.config import settings_file
from aeorsync.config.folders import SyncFolder, find_config_file, load_if_exists
from aeorsync.config.profiles import DEFAULT_PROFILE, Profile, Profiles
from aeorsync.config.requests import send_request
from aeorsync.config.settings import Exit, TargetNode
from aeorsync.config.target import is_learned_address
from aeorsync.config.values import CommandError
from aeorsync.config.xdg import app_directory
from aeorsync.device.folder.ledger.registry import FolderRegistry
from aeorsync.device.service.mounts import mount_states
from aeorsync.device.service.user_records import user_registry
from aeorsync.device.setup.redeemed_code import forget_code_of_other_key
from aeorsync.errors import StartupError, UntrustedError
from aeorsync.remote.address_cache import cluster_cache, cluster_fingerprint
from aeorsync.runtime import clock

_RELOAD_WAIT_S: Final = 15  # for a running client to apply a changed aeorsync.toml


def replace_login(name: str, node: TargetNode, *, is_named: bool, is_api_key: bool) -> Path:
    """Store the result of ``aeorsync login``, and return the file.

    ``is_named`` means that the user chose the profile, and ``is_api_key`` that they gave the key.
    """
    profiles = Profiles.for_current_user()
    old = profiles.get(name)
    new = Profile(name, node.url, node.key, node.cluster_ca)
    is_same_server = old is not None and _is_same_server(old, new)
    if old and is_same_server and old.key != new.key and _folders_of(old):
        _protect_folders(old, new, is_api_key=is_api_key)
    if old and old.url != new.url and not is_named:
        is_only_copy = old.key not in {None, new.key} or old.undecryptable_key
        if is_only_copy or _listed_folders(old):
            _set_aside(old, urlsplit(old.url).hostname or "node")
    if not is_same_server:
        _confirm_takeover(_folders_of(new))
    forget_code_of_other_key(new.key)
    return profiles.save(new)


def _protect_folders(old: Profile, new: Profile, *, is_api_key: bool) -> None:
    """Free a profile from its folders, unless the new key only renews the old one."""
    person = _person_of(_target_of(old))
    newcomer = _person_of(_target_of(new))
    if person is not None and person == newcomer:
        return
    is_key_rotation = is_api_key and person is None and newcomer is None
    if is_key_rotation or _is_refused(old, _target_of(new)):
        _confirm_takeover(_folders_of(old))
        return
    if _listed_folders(old):
        _set_aside(old, person or "previous")
    if remaining := _folders_of(old):  # their command lines select this profile
        name = _save_copy(new, newcomer or "new")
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


def _folders_of(login: Profile) -> list[str]:
    """Return the folders and mount points that use a profile, listed or not."""
    home = app_directory("XDG_STATE_HOME")
    folders = {str(local) for local in _listed_folders(login)}
    for _, status in FolderRegistry(home).all():
        if _selects(login, status.profile, status.url) and os.path.isdir(status.local):  # noqa: PTH112  # does not raise
            folders.add(status.local)
    for mount in mount_states(home):
        if _selects(login, mount.settings.profile, mount.settings.url):
            folders.add(mount.settings.directory)
    return sorted(folders)


def _listed_folders(login: Profile) -> list[Path]:
    with suppress(StartupError):
        listed = load_if_exists(find_config_file())
        return [
            entry.local for entry in listed if _selects(login, entry.profile, entry.remote.url)
        ]
    return []


def _selects(login: Profile, profile: str | None, url: str) -> bool:
    """Whether a folder with this profile and URL uses a login."""
    if profile is None:
        is_its_address = url == login.url or is_learned_address(login, url)
        return login.name == DEFAULT_PROFILE and is_its_address
    return profile == login.name and (url == login.url or login.pinned_cluster() is not None)


def _is_same_server(old: Profile, new: Profile) -> bool:
    cluster = old.pinned_cluster()
    return old.url == new.url or (cluster is not None and cluster == new.pinned_cluster())


def _person_of(node: TargetNode) -> str | None:
    with suppress(CommandError, StartupError):
        return fetch_person(node)["name"]
    return None


def _target_of(login: Profile) -> TargetNode:
    return TargetNode(login.url, login.key, login.cluster_ca)


def store_login(node: TargetNode, local: Path, entry: SyncFolder | None) -> Profile:
    """Return the stored login with the key of ``node``, creating it if necessary.

    ``entry`` is the folder's entry if it is listed already. A login that is reached through a new
    address of its cluster keeps its URL, and the new address is added to the address cache.
    """
    if entry is not None and entry.remote.url != node.url:
        _require_same_person(entry, node)
    profiles = Profiles.for_current_user()
    cluster = _pinned_cluster(node)
    stored = profiles.all()
    elsewhere = [
        one
        for one in stored
        if cluster is not None and one.url != node.url and one.pinned_cluster() == cluster
    ]
    if elsewhere and (cache := cluster_cache(app_directory("XDG_STATE_HOME"), node.cluster_ca)):
        with suppress(OSError):  # the key must be stored anyway, since the code is used up
            cache.remember(node.url)
    names = profiles.names_for_key(node.url, node.key)
    if not names and (same := next((one for one in elsewhere if one.key == node.key), None)):
        return same
    name = names[0] if names else _claim_profile_name(node, local, entry)
    # A new key takes over the URL of the login that it replaces, which would otherwise select the
    # refused key.
    url = next((one.url for one in elsewhere if one.name == name), node.url)
    login = Profile(name, url, node.key, node.cluster_ca)
    if not names:
        forget_code_of_other_key(node.key)
    profiles.save(login)
    return login


def _require_same_person(folder: SyncFolder, node: TargetNode) -> None:
    """Refuse someone else's key for a folder that would adopt it with a new address."""
    login = _login_of(folder)
    person = login and _person_of(_target_of(login))
    if person and person != _person_of(node):
        raise UsageError(
            f"{folder.local} syncs as {person}, and was not changed. Name another folder"
        )


def needs_new_login(folder: SyncFolder, node: TargetNode) -> bool:
    """Whether a folder's login is missing or refused, or ``node`` has its URL and a new CA.

    A login whose server cannot be asked may still be good.
    """
    login = _login_of(folder)
    return login is None or _is_refused(login, node)


def _is_refused(login: Profile, node: TargetNode) -> bool:
    try:
        send_request(_target_of(login), "GET", "/auth/keys")
    except CommandError as error:
        is_replaced = login.url == node.url and isinstance(error.__cause__, UntrustedError)
        return is_replaced or error.exit_code == Exit.NODE_REFUSED
    except StartupError:  # the login's CA file cannot be read
        return False
    return False


def is_outside_pinned_cluster(folder: SyncFolder, node: TargetNode) -> bool:
    """Whether a folder's login trusts only a cluster's CA, which has not verified ``node``."""
    login = _login_of(folder)
    return login is not None and login.pinned_cluster() not in {None, _pinned_cluster(node)}


def is_on_server(folder: SyncFolder, node: TargetNode) -> bool:
    """Whether a folder is synced with the cluster of ``node``, as far as is known here."""
    if cluster := _pinned_cluster(server_of(folder)):
        return cluster == _pinned_cluster(node)
    return folder.remote.url == node.url


def server_of(folder: SyncFolder) -> TargetNode:
    """Return a folder's server without a key, for `is_on_server`."""
    login = _login_of(folder) if folder.profile else None
    return TargetNode(folder.remote.url, None, login.cluster_ca if login else None)


def _login_of(folder: SyncFolder) -> Profile | None:
    return Profiles.for_current_user().get(folder.profile or DEFAULT_PROFILE)


def _pinned_cluster(node: TargetNode) -> str | None:
    return cluster_fingerprint(node.cluster_ca) if node.url.startswith("https:") else None


def _save_copy(login: Profile, preferred_name: str) -> str:
    """Store a login under another name, unless it has one already. Return that name."""
    profiles = Profiles.for_current_user()
    others = (other for other in profiles.all() if other != login)
    copies = (other.name for other in others if other.renamed(login.name) == login)
    name = next(copies, profiles.unused_name(preferred_name))
    profiles.save(login.renamed(name))
    return name


def _set_aside(login: Profile, preferred_name: str) -> None:
    """Copy a login to another profile, and move its listed folders there."""
    name = _save_copy(login, preferred_name)
    print_escaped_warning(f"the earlier login to {login.url} is kept as profile {name}")
    for local in _listed_folders(login):
        try:
            settings_file.update(None, local, profile=name)
        except StartupError as error:
            print_escaped_warning(f'{local} needs profile = "{name}": {error.message}')
        else:
            _update_records(local, name)
            print_escaped_warning(f"{local} keeps that login")


def _update_records(local: Path, profile: str) -> None:
    """Record a folder's new profile, or wait until its running client has done so."""
    for _ in range(_RELOAD_WAIT_S):
        is_pending = False
        for record, status in user_registry().all():
            if status.local != str(local) or status.profile == profile:
                continue
            if record.is_running:
                is_pending = True
            else:
                record.write(replace(status, profile=profile))
        if not is_pending:
            return
        clock.sleep(1)


def _claim_profile_name(node: TargetNode, local: Path, entry: SyncFolder | None) -> str:
    """Return the name for a new login, and free the default name if its login is refused."""
    new = Profile(DEFAULT_PROFILE, node.url, node.key, node.cluster_ca)
    if entry is not None and needs_new_login(entry, node):
        new = new.renamed(entry.profile or DEFAULT_PROFILE)
        _confirm_takeover([folder for folder in _folders_of(new) if folder != str(local)])
        return new.name
    profiles = Profiles.for_current_user()
    default = profiles.get(DEFAULT_PROFILE)
    cluster = _pinned_cluster(node)
    if default and cluster and default.pinned_cluster() == cluster and _is_refused(default, node):
        _set_aside(default, "previous")  # commands would otherwise keep using the revoked key
        default = None
    if default is None and set(_folders_of(new)) <= {str(local)}:
        return DEFAULT_PROFILE
    return profiles.unused_name(f"{urlsplit(node.url).hostname}-{local.name}")
