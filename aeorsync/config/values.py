"""Parses strings from flags, variables and files into the values of ``Settings``.

Every parser takes a ``RawValue`` and raises only ``StartupError`` with ``Exit.CONFIG``. The error
message names the origin of the value.

A secret can be set in a variable, or in a file that a variable names:

    AEORSYNC_KEY=aeor_k_...          the secret itself
    AEORSYNC_KEY_FILE=/run/key       a file with the secret, as is usual in containers
"""

import ipaddress
import re
from collections.abc import Callable, Mapping
from enum import IntEnum, StrEnum
from pathlib import Path
from typing import Final, Literal
from urllib.parse import urlsplit

import msgspec

from aeorsync.core import durations
from aeorsync.core.addresses import SrvService, parse_service
from aeorsync.core.auth.fingerprints import parse_fingerprint
from aeorsync.core.labels import MAX_LABEL, is_label
from aeorsync.core.regexes import lazy_regex
from aeorsync.core.replication.consistency import Level, parse_level
from aeorsync.core.replication.failure_detector import DetectorSettings
from aeorsync.core.replication.topology import Topology
from aeorsync.core.suggestions import unknown_name_message
from aeorsync.core.text import decode_text
from aeorsync.errors import AeorError, BadRequestError, StartupError
from aeorsync.wire.compression import Encoding

_DETECTOR_RANGES = {
    "heartbeat_s": (1, 10),
    "phi_threshold": (1, 300),
    "suspicion_s": (2, 3600),
    "confirmation_s": (1, 3600),
    "samples": (2, 10_000),
    "min_deviation_ms": (1, 60_000),
}
"""The minimum and maximum of each field of `DetectorSettings`."""
LogFormat = Literal["pretty", "json"]
_FORBIDDEN_IN_NAMES: Final = lazy_regex(r"[\x00-\x1f\x7f-\x9f\u2028\u2029\ud800-\udfff]")
"""Line breaks and escapes, which are mistakes in quoting, and bytes that are not UTF-8."""
BACKSLASH_HINT: Final = r"In TOML, write a Windows path in single quotes: 'C:\Users\ada'"

SECRET_VARIABLES: Final = (
    "AEORSYNC_KEY",
    "AEORSYNC_JOIN_TOKEN",
    "AEORSYNC_CLUSTER_TOKEN",
    "AEORSYNC_ADMIN_TOKEN",
    "AEORSYNC_PASSPHRASE",
    "AEORSYNC_NEW_PASSPHRASE",
)


class Exit(IntEnum):
    """Exit codes of the process; ``docs/reference/exit-codes.md`` lists what to do about each."""

    OK = 0
    FAILED = 1
    USAGE = 2
    CONFIG = 3
    DATA_LOCKED = 4
    DATA_UNUSABLE = 5
    PORT_IN_USE = 6
    JOIN_REFUSED = 7
    JOIN_UNREACHABLE = 8
    TLS = 9
    NODE_UNREACHABLE = 10
    NODE_REFUSED = 11
    NOT_FOUND = 12
    WOULD_MERGE = 13
    DAMAGED = 20
    BAD_ARCHIVE = 21
    CONFLICTS = 30
    PROBLEMS = 31
    MASS_DELETION = 32
    FOLDER_GONE = 33
    LOCKED = 34
    PAUSED = 35
    ATTENTION = 36
    INTERRUPTED = 130


class CommandError(AeorError):
    """A command could not be carried out.

    Attributes:
        exit_code: Process exit code, listed in ``docs/reference/exit-codes.md``.
        is_reported: Whether the command has already reported it on standard output.
    """

    def __init__(
        self, message: str, exit_code: int = Exit.FAILED, *, is_reported: bool = False
    ) -> None:
        super().__init__(message)
        self.exit_code = exit_code
        self.is_reported = is_reported


class AuthMode(StrEnum):
    """Where a node keeps the API keys of its clients."""

    SELF = "self"
    DISABLED = "disabled"
    FILE = "file"


class RawValue(msgspec.Struct, frozen=True):
    """An unparsed value and its origin: the flag, variable or key that the user can change."""

    text: str
    origin: str

    def error(self, reason: str) -> StartupError:
        """Return the error that names the origin of this text and why it cannot be used."""
        return config_error(f"{self.origin}: {self.text!r:.200} {reason}")


def config_error(message: str) -> StartupError:
    """Return the error for settings that cannot be used."""
    return StartupError(message, Exit.CONFIG)


def parse_int(given: RawValue, low: int, high: int) -> int:
    """Return a number from ``low`` to ``high``, both included."""
    if re.fullmatch(r"-?[0-9]{1,18}", given.text) and low <= int(given.text) <= high:
        return int(given.text)
    raise given.error(f"is not a whole number from {low} to {high}")


def parse_detector_settings(given: RawValue) -> DetectorSettings:
    """Return the numbers of the failure detector; each may be given as ``NAME=NUMBER``."""
    numbers = {}
    for part in filter(None, map(str.strip, given.text.split(","))):
        name, _, number = map(str.strip, part.partition("="))
        if name not in _DETECTOR_RANGES:
            raise config_error(
                f"{given.origin}: {unknown_name_message('number', name, _DETECTOR_RANGES)}"
            )
        numbers[name] = parse_int(
            RawValue(number, f"{given.origin}: {name}"), *_DETECTOR_RANGES[name]
        )
    return DetectorSettings(**numbers)


def parse_duration(given: RawValue, low: int, high: int) -> int:
    """Parse a whole number with s, m, h or d into seconds, from ``low`` to ``high``."""
    seconds = durations.parse_duration(given.text)
    if seconds is not None and low <= seconds <= high:
        return seconds
    longest = durations.duration_text(high)
    raise given.error(f"is not a time from {low}s to {longest}, like 30d, 12h, 90m or 10s")


def has_forbidden_character(name: str) -> bool:
    """Whether a name contains a line break, a control character or bytes that are not UTF-8."""
    # Most names are printable, which saves compiling the pattern.
    return not name.isprintable() and _FORBIDDEN_IN_NAMES.search(name) is not None


def parse_path(given: RawValue) -> Path:
    """Return a path, with a leading ``~`` replaced; nothing is looked up on disk."""
    if not given.text or has_forbidden_character(given.text):
        hint = f". {BACKSLASH_HINT}" if re.match(r"[A-Za-z]:", given.text) else ""
        raise given.error(f"is not the name of a file or folder{hint}")
    try:
        return Path(given.text).expanduser()
    except RuntimeError as error:
        raise given.error("names a home folder that is not known") from error


def parse_optional_path(given: RawValue) -> Path | None:
    """Return a path, or None for an empty string."""
    return parse_path(given) if given.text else None


def parse_url(given: RawValue) -> str:
    """Return an ``http`` or ``https`` URL with a host and without a trailing slash."""
    if "@" in given.text:
        # The message omits the value, which may contain a password.
        raise config_error(f"{given.origin}: the URL must not contain a user name or password")
    try:
        parts = urlsplit(given.text)
        host, _ = parts.hostname, parts.port
    except ValueError as error:
        raise given.error("is not a URL") from error
    if parts.scheme not in {"http", "https"} or not host:
        raise given.error("is not a URL like http://host:6830 or https://host")
    authority = parts.netloc.lower()
    if not re.fullmatch(r"[\w.:%\[\]-]+", authority) or not _is_printable_word(given.text):
        raise given.error("is a URL with an invalid character")
    if parts.query or parts.fragment:
        raise given.error("must end with its path, without ? or #")
    return f"{parts.scheme}://{authority}{parts.path.rstrip('/')}"


def parse_optional_url(given: RawValue) -> str | None:
    """Return a URL, or None for an empty string."""
    return parse_url(RawValue(given.text.strip(), given.origin)) if given.text else None


def parse_list(given: RawValue, parse: Callable[[RawValue], str]) -> tuple[str, ...]:
    """Return the unique values of a comma-separated list, in order."""
    texts = [text.strip() for text in given.text.split(",")]
    return tuple(dict.fromkeys(parse(RawValue(text, given.origin)) for text in texts if text))


def parse_origin(given: RawValue) -> str:
    """Return an origin as browsers spell it; ``*`` stands for all."""
    if given.text == "*":
        return given.text
    if urlsplit(parse_url(given)).path or given.text.endswith("/"):
        raise given.error("is not an origin like https://app.example: leave the path out")
    return parse_url(given).lower()


def parse_network(given: RawValue) -> str:
    """Return an address or a network as a network."""
    try:
        return str(ipaddress.ip_network(given.text))
    except ValueError as error:
        reason = "is not an address or a network, like 127.0.0.1, ::1 or 10.0.0.0/8"
        raise given.error(reason) from error


def parse_host(given: RawValue) -> str:
    """Return an address or a host name, without brackets."""
    host = given.text.removeprefix("[").removesuffix("]")
    is_address = ":" in host and _is_address(host)
    if (is_address and _is_printable_word(host)) or re.fullmatch(r"[A-Za-z0-9._-]{1,253}", host):
        return host
    raise given.error("is not an address or a host name (the port is a separate setting)")


def _is_printable_word(text: str) -> bool:
    return text.isprintable() and " " not in text


def _is_address(host: str) -> bool:
    try:
        ipaddress.ip_address(host)
    except ValueError:
        return False
    return True


def parse_name(given: RawValue) -> str:
    """Return the name of a node or zone, without the spaces around it."""
    name = given.text.strip()
    if is_label(name):
        return name
    raise given.error(f"is not a name: use at most {MAX_LABEL} printable characters")


def parse_topology(given: RawValue) -> Topology:
    """Parse a peer topology."""
    known = {one.value: one for one in (Topology.MESH, Topology.EXPLICIT)}
    if given.text in known:
        return known[given.text]
    raise given.error("is not a topology: use mesh or explicit")


def parse_srv(given: RawValue) -> SrvService | None:
    """Return the service whose SRV records name nodes; None for an empty text."""
    if not given.text:
        return None
    try:
        return parse_service(given.text)
    except BadRequestError as error:
        raise given.error(error.message) from error


def parse_log_format(given: RawValue) -> LogFormat:
    """Return a format of ``runtime.log``."""
    match given.text:
        case "pretty" | "json" as known:
            return known
        case _:
            raise given.error("is not a log format: use pretty or json")


def parse_compression(given: RawValue) -> Encoding:
    """Parse the compression for peer connections."""
    try:
        return Encoding(given.text)
    except ValueError as error:
        raise given.error("is not a compression: use zstd, gzip or none") from error


def parse_consistency(given: RawValue) -> Level:
    """Parse a consistency level."""
    try:
        return parse_level(given.text)
    except BadRequestError as error:
        raise given.error(
            "is not a consistency level: use eventual, quorum, strong or a number"
        ) from error


def parse_switch(given: RawValue) -> bool:
    """Parse an on/off value."""
    match given.text.lower():
        case "on" | "true" | "yes" | "1":
            return True
        case "off" | "false" | "no" | "0":
            return False
        case _:
            raise given.error("is neither on nor off")


def parse_optional_switch(given: RawValue) -> bool | None:
    """Parse an on/off value, or return None if it is not set."""
    return parse_switch(given) if given.text else None


def parse_auto(given: RawValue, hint: str = "") -> bool:
    """Return True for ``auto`` and False for ``off``."""
    if given.text.lower() in {"auto", "off"}:
        return given.text.lower() == "auto"
    raise given.error(f"is neither auto nor off{hint}")


def parse_optional_fingerprint(given: RawValue) -> str | None:
    """Return the fingerprint of a certificate authority, or None for an empty text."""
    try:
        return parse_fingerprint(given.text) if given.text.strip() else None
    except BadRequestError as error:
        raise config_error(f"{given.origin}: {error.message}") from error


def parse_auth(given: RawValue) -> tuple[AuthMode, Path | None]:
    """Return the authentication mode and, for ``file://``, the identity file."""
    match given.text.lower():
        case "self" | "./":
            return AuthMode.SELF, None
        case "disabled" | "false" | "null" | "no" | "0":
            return AuthMode.DISABLED, None
        case word if word.startswith("file://"):
            path = given.text[len("file://") :]
            if path.startswith("/") and Path(path[1:]).drive.endswith(":"):  # file:///C:/identity
                path = path[1:]
            return AuthMode.FILE, parse_path(RawValue(path, given.origin))
        case _:
            raise given.error(
                "is not an auth mode: use self (or ./), disabled (or false, null, no, 0),"
                " or file:///path/to/identity"
            )


def read_env_variable(environment: Mapping[str, str], name: str) -> str:
    """Return a variable without a trailing CR, left by Windows line ends in files of variables.

    Raises `StartupError` if the file of a secret cannot be read.
    """
    text = environment.get(name, "").removesuffix("\r")
    if text or name not in SECRET_VARIABLES:
        return text
    file = read_env_variable(environment, f"{name}_FILE")
    try:
        return decode_text(Path(file).read_bytes()).strip() if file else ""
    except (OSError, BadRequestError) as error:
        reason = error.strerror if isinstance(error, OSError) else error.message
        raise config_error(f"{name}_FILE: cannot read {file}: {reason}") from error
