"""Stores named login profiles, each with a server URL and its API key.

    $XDG_CONFIG_HOME/aeorsync/profiles.json     else ~/.config/aeorsync/profiles.json
    (on Windows, else %LOCALAPPDATA%/aeorsync/profiles.json)
    .../authorities/<fingerprint>.pem           CAs that the user chose to trust, or their
                                                successors (`remote.authority_file`)

    {"profiles": {"default": {"url": "https://files.example:6830", "key": "aeor_k_..."}}}

Where the system can seal secrets, the keys are encrypted for the current account. Elsewhere the
file must be readable only by its owner (mode 0600), and is rejected otherwise. A key is only
ever sent to the server it was stored with, or to a node that its cluster's CA has verified.
"""

import json
import os
import re
import stat
from collections.abc import Mapping
from itertools import count
from pathlib import Path
from typing import Final

import msgspec
from msgspec.structs import replace

from aeorsync.config.values import Exit, config_error
from aeorsync.core.auth.fingerprints import STORED_AUTHORITIES
from aeorsync.core.regexes import lazy_regex
from aeorsync.core.text import decode_text
from aeorsync.errors import BadRequestError, StartupError
from aeorsync.runtime import durable, presence
from aeorsync.system import files, user

DEFAULT_PROFILE: Final = "default"
PROFILE_VARIABLE: Final = "AEORSYNC_PROFILE"
HOME_VARIABLE: Final = "XDG_CONFIG_HOME"
FILE_NAME: Final = "profiles.json"
_NAME: Final = lazy_regex(r"[\w.-]{1,64}\Z")
_MAX_BYTES: Final = 1 << 20
_GROUP_AND_OTHER_BITS: Final = stat.S_IRWXG | stat.S_IRWXO


class Profile(msgspec.Struct, frozen=True):
    """A stored login: a server and the key for it."""

    name: str
    url: str  # server URL, without a trailing slash
    key: str | None  # API key or token; None if the server needs none. Not in the `repr`.
    cluster_ca: Path | None = None  # PEM file of trusted CAs; None for the system's
    # The stored form of a key that this account cannot decrypt. Then `key` is None.
    undecryptable_key: str | None = None

    def __repr__(self) -> str:
        return f"Profile({self.name!r}, {self.url!r})"

    def renamed(self, name: str) -> Profile:
        """Return a copy with another name."""
        return replace(self, name=name)

    def require_key(self) -> str | None:
        """Return `key`. Raises `StartupError` if the stored key cannot be decrypted."""
        if self.undecryptable_key is not None:
            command = user.join(["aeorsync", "login", self.url, "--profile", self.name])
            raise config_error(
                f"the key of profile {self.name} cannot be decrypted: it is damaged, or was "
                f"stored by another account or computer. Log in again: {command}"
            )
        return self.key

    def pinned_cluster(self) -> str | None:
        """Return the fingerprint of the cluster CA that this login trusts, if it trusts only one.

        Such a login belongs to the cluster, at any address. Other logins belong to their URL.
        """
        if self.cluster_ca is None or not self.url.startswith("https:"):
            return None
        return _fingerprint_in(self.cluster_ca)


class Profiles:
    """The stored logins. Each call reads the file, and each change rewrites all of it."""

    def __init__(self, file: Path | None) -> None:
        """Remember the file without reading it. It is None if the user has no home folder."""
        self.file = file

    @classmethod
    def for_current_user(cls, environment: Mapping[str, str] = os.environ) -> Profiles:
        """Return the logins of the user to whom the environment belongs."""
        home = environment.get(HOME_VARIABLE, "")
        if Path(home).is_absolute():  # the standard says to ignore a relative one
            return cls(Path(home, "aeorsync", FILE_NAME))
        folder = user.default_directory("config", environment)
        return cls(None if folder is None else folder / FILE_NAME)

    def all(self) -> list[Profile]:
        """Return all logins, sorted by name.

        Raises `StartupError` if the file cannot be read, or other users may read it.
        """
        return sorted(self._load().values(), key=lambda one: one.name)

    def get(self, name: str) -> Profile | None:
        """Return the login with this name; None if there is none."""
        return self._load().get(name)

    def names_for_key(self, url: str, key: str | None, ca_file: Path | None = None) -> list[str]:
        """Return the names under which a key is stored for a URL, or with a CA file."""
        return [
            one.name
            for one in self.all()
            if one.key == key
            and one.undecryptable_key is None
            and (one.url == url or (ca_file is not None and one.cluster_ca == ca_file))
        ]

    def unused_name(self, preferred: str) -> str:
        """Return an unused profile name based on ``preferred``."""
        base, known = re.sub(r"[^\w.-]+", "-", preferred)[:60], self._load()
        names = (f"{base}-{number}" if number > 1 else base for number in count(1))
        return next(name for name in names if name not in known)

    def save(self, profile: Profile) -> Path:
        """Store a login, and replace any with the same name; returns the file."""
        check_name(profile.name)
        ca = profile.cluster_ca
        kept = replace(profile, cluster_ca=None if ca is None else ca.absolute())
        return self._write({**self._load(), profile.name: kept})

    def ca_fingerprint_of(self, url: str) -> str | None:
        """Return the fingerprint of the stored CA that the login to a server trusts."""
        for login in self.all():
            file = login.cluster_ca
            if login.url == url and file is not None and file.parent == self._ca_directory:
                return _fingerprint_in(file)
        return None

    def store_ca_certificate(self, fingerprint: str, certificate: str) -> Path:
        """Store a CA certificate for a login that trusts it, and return its path.

        Logins to one cluster share a file. A file that has moved on to a successor of this CA is
        not overwritten, because its logins must not trust the old CA again.
        """
        if self._ca_directory is None:
            raise config_error(
                f"cannot store the login because the home folder is unknown; set {HOME_VARIABLE}"
            )
        for stored in sorted(presence.glob(self._ca_directory, "*.pem")):
            if _fingerprint_in(stored) == fingerprint:
                return stored
        file = self._ca_directory / f"{fingerprint}.pem"
        copies = count(2)
        while _fingerprint_in(file) is not None:
            file = file.with_stem(f"{fingerprint}-{next(copies)}")
        _write_ca_file(file, certificate)
        return file

    def replace_ca_certificate(self, file: Path, fingerprint: str, certificate: str) -> Path:
        """Store the successor of the CA in a login's file, and return its path.

        A file that the user supplied is not changed.
        """
        if file.parent != self._ca_directory:
            return self.store_ca_certificate(fingerprint, certificate)
        _write_ca_file(file, certificate)
        return file

    @property
    def _ca_directory(self) -> Path | None:
        return None if self.file is None else self.file.parent.absolute() / STORED_AUTHORITIES

    def remove(self, name: str) -> bool:
        """Delete a login; returns whether it existed."""
        profiles = self._load()
        if profiles.pop(name, None) is None:
            return False
        self._write(profiles)
        return True

    def _load(self) -> dict[str, Profile]:
        if self.file is None:
            return {}
        try:
            with files.open_reader(self.file) as file:
                stat_result = files.fstat(file.fileno())
                body = file.read(_MAX_BYTES)
        except FileNotFoundError:
            return {}
        except OSError as error:
            raise config_error(f"{self.file}: cannot be read: {error.strerror}") from error
        if not user.seals_secrets() and stat_result.st_mode & _GROUP_AND_OTHER_BITS:
            raise config_error(
                f"{self.file}: it contains keys, but other users can read it; chmod 600 it, "
                "and consider replacing the keys"
            )
        try:
            records = dict(json.loads(decode_text(body))["profiles"])
            return {name: _profile_from_json(name, one) for name, one in records.items()}
        except (BadRequestError, ValueError, TypeError, LookupError, RecursionError) as error:
            # The message does not quote the file, because the wrong part may be a key.
            where = f"line {error.lineno}" if isinstance(error, json.JSONDecodeError) else "this"
            raise config_error(
                f"{self.file}: {where} is not in the format that aeorsync login writes; fix "
                "it, or move the file away and log in again"
            ) from error

    def _write(self, profiles: Mapping[str, Profile]) -> Path:
        if self.file is None:
            raise config_error(
                f"cannot store the key because the home folder is unknown; set {HOME_VARIABLE}"
            )
        try:
            records = {one.name: _profile_to_json(one) for one in profiles.values()}
            body = json.dumps({"profiles": records}, indent=2)
            durable.make_private_parent(self.file)
            durable.write_atomically(self.file.resolve(), body.encode() + b"\n", mode=0o600)
        except OSError as error:
            raise _write_error(self.file, error) from error
        return self.file


def _fingerprint_in(ca_file: Path) -> str | None:
    """Return the fingerprint of the cluster CA in a file, or None if it has none."""
    from aeorsync.remote.address_cache import cluster_fingerprint  # noqa: PLC0415  # loads TLS

    try:
        return cluster_fingerprint(ca_file)
    except StartupError:  # a command that uses the file reports that it is unreadable
        return None


def _write_ca_file(file: Path, certificate: str) -> None:
    try:
        for folder in (file.parent.parent, file.parent):
            durable.make_folders(folder, mode=0o700)
        durable.write_atomically(file, certificate.encode(), mode=0o600)
    except OSError as error:
        raise _write_error(file, error) from error


def _write_error(file: Path, error: OSError) -> StartupError:
    text = f"{file}: cannot be written: {error.strerror}; nothing was stored"
    return StartupError(text, Exit.FAILED)


def _profile_from_json(name: str, record: Mapping[str, object]) -> Profile:
    """Return a stored login. Raises `TypeError` if a value has the wrong type."""
    url, key, ca = record["url"], record.get("key"), record.get("cluster_ca")
    if not (isinstance(url, str) and isinstance(key, str | None) and isinstance(ca, str | None)):
        raise TypeError(name)
    ca_file = None if ca is None else Path(ca)
    try:
        return Profile(name, url, key and user.unseal(key.encode()).decode(), ca_file)
    except OSError:
        return Profile(name, url, None, ca_file, undecryptable_key=key)


def _profile_to_json(profile: Profile) -> dict[str, str]:
    key = profile.undecryptable_key or (profile.key and user.seal(profile.key.encode()).decode())
    fields = {"url": profile.url, "key": key, "cluster_ca": profile.cluster_ca}
    return {word: str(value) for word, value in fields.items() if value is not None}


def check_name(name: str) -> str:
    """Return the name of a profile after checking it."""
    if not _NAME.match(name):
        raise config_error(
            f"--profile: {name!r:.80} is not a name: use letters, digits, dot, dash, underscore"
        )
    return name
