"""Contract checks of the ``user`` part."""

from pathlib import Path

from aeorsync.system import user
from aeorsync.system.checking import NotSupportedError, require

_MAX_USER_ID = 2**32


def check_identity(_folder: Path) -> None:
    """The account has an ID, and the machine has a name."""
    require(0 <= user.current_id() < _MAX_USER_ID, "the user ID is out of range")
    require(user.host_name(), "the machine has no name")
    require(user.system_name(), "the system has no name")


def check_directories(_folder: Path) -> None:
    """A node's data has a directory apart from settings and state."""
    config, state = user.default_directory("config"), user.default_directory("state")
    data = user.default_directory("data")
    if config is None or state is None or data is None:
        raise NotSupportedError("the home directory is unknown")
    require(all(one.is_absolute() for one in (config, state, data)), "a directory is relative")
    require(not any(one.is_relative_to(data) for one in (config, state)), "they overlap")


def check_installation(_folder: Path) -> None:
    """Settings are stored where other programs can find them."""
    warning = user.installation_warning()
    require(warning is None, warning or "")


def check_secrets(_folder: Path) -> None:
    """A stored secret is read back unchanged."""
    secret = bytes(range(256))
    require(user.unseal(user.seal(secret)) == secret, "a sealed secret changed")
    require(user.unseal(secret) == secret, "a secret that was never sealed changed")


def check_sealing(_folder: Path) -> None:
    """Stored keys are encrypted for this account."""
    if not user.seals_secrets():
        raise NotSupportedError("file permissions protect them instead")
    sealed = user.seal(b"a secret")
    require(sealed.isascii(), "the sealed form is not text")
    require(b"a secret" not in sealed, "the sealed form contains the secret")


def check_shell_words(folder: Path) -> None:
    """A quoted local path is read back as one unchanged word."""
    path = str(Path(folder.anchor, "two words", "caf\u00e9 #1.txt"))
    words = ["aeorsync", "put", path, "/a b"]
    require(user.split_words(user.join(words)) == words, "a word changed")
