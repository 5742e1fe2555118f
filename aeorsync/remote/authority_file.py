"""A client's trust in one cluster, through a file with that cluster's certificate authority (CA).

The CA changes with the signing key (`remote.ca_succession`), so the file can change while a
client runs. A *stored* file is one that a login has written:

    <aeorsync's configuration directory>/authorities/<fingerprint of its first CA>.pem

A stored file keeps its name when its CA is replaced. Logins and the address cache refer to that
name, so a single atomic write moves all of them to the new CA.
"""

import ssl
import stat
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from aeorsync.core.auth.fingerprints import STORED_AUTHORITIES, fingerprint
from aeorsync.errors import StartupError
from aeorsync.remote.trust import load_trust, pinned_authority, subject_of
from aeorsync.system import files


class _FileVersion(NamedTuple):
    """The metadata that changes when a file is written or replaced."""

    inode: int
    mtime_ns: int
    size: int


class AuthorityFile:
    """A file that contains exactly one cluster's CA.

    Attributes:
        path: The absolute path of the file.
        context: Trusts only the current CA. It is replaced when the CA changes.
    """

    def __init__(self, path: Path, context: ssl.SSLContext, version: _FileVersion | None) -> None:
        """Use `load_client_trust` to create an instance."""
        self.path = path
        self.context = context
        self._version = version

    @property
    def certificate(self) -> str:
        """The current CA's certificate (PEM)."""
        return ssl.DER_cert_to_PEM_cert(self.context.get_ca_certs(binary_form=True)[0])

    @property
    def cluster_name(self) -> str:
        """The name that the cluster has under the current CA."""
        subject = subject_of(self.context.get_ca_certs()[0])
        return subject.get("commonName", "").removeprefix("cluster ")

    @property
    def is_stored(self) -> bool:
        """Whether aeorsync wrote the file, and may therefore replace it."""
        return self.path.parent.parts[-2:] == ("aeorsync", STORED_AUTHORITIES)

    @property
    def cache_name(self) -> str:
        """The name of the cluster's address cache."""
        return self.path.stem if self.is_stored else fingerprint(self.certificate)

    def reload(self) -> None:
        """Trust the file's CA if it was replaced. A missing or damaged file changes nothing."""
        version = _file_version(self.path)
        if version is None or version == self._version:
            return
        with suppress(StartupError):
            context = load_trust(self.path)
            self._version = version
            certificate = pinned_authority(context)
            if certificate is not None and certificate != self.certificate:
                self.context = context


def load_client_trust(path: Path) -> ssl.SSLContext | AuthorityFile:
    """Return a client's trust in the CAs of a PEM file. See `load_trust`."""
    version = _file_version(path)  # first, so that a concurrent change is noticed later
    context = load_trust(path)
    if pinned_authority(context) is None:
        return context
    return AuthorityFile(path.absolute(), context, version)


def _file_version(path: Path) -> _FileVersion | None:
    """Return the version of a file, or None if it is missing or not a regular file."""
    try:
        status = files.stat(path, follow_symlinks=True)
    except OSError:
        return None
    if not stat.S_ISREG(status.st_mode):
        return None
    return _FileVersion(status.st_ino, status.st_mtime_ns, status.st_size)
