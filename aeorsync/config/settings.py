"""Reads the settings of a node.

    flag  >  environment  >  TOML file  >  default

``config.table.SETTINGS`` lists all settings. Each value is first recorded as a string with its
origin and then parsed, so an error always names the source of the value.

An empty environment variable counts as unset. Unknown keys in the TOML file and contradictory
settings are rejected by name. Every error is a ``StartupError`` with ``Exit.CONFIG``.
"""

import os
import re
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Final
from urllib.parse import urlsplit

import msgspec
from msgspec.structs import replace

from aeorsync.config import toml, values
from aeorsync.config.profiles import DEFAULT_PROFILE, PROFILE_VARIABLE, Profile, Profiles
from aeorsync.config.sso import read_sso_settings
from aeorsync.config.switches import DEBUG_VARIABLE, DISCOVERY_VARIABLE
from aeorsync.config.table import MAX_RETENTION_S, SETTINGS, WEEK, Setting
from aeorsync.config.target import (
    CA_VARIABLE,
    DEFAULT_URL,
    KEY_VARIABLE,
    URL_VARIABLE,
    TargetNode,
    resolve_target,
    stored_key,
)
from aeorsync.config.values import (
    SECRET_VARIABLES,
    AuthMode,
    Exit,
    LogFormat,
    RawValue,
    config_error,
    parse_optional_url,
    parse_url,
    read_env_variable,
)
from aeorsync.core.addresses import (
    DEFAULT_ACME_DIRECTORY,
    DEFAULT_PUBLIC_PORT,
    SrvService,
    is_loopback,
)
from aeorsync.core.auth.sso_settings import SsoSettings
from aeorsync.core.replication.consistency import Level
from aeorsync.core.replication.failure_detector import DetectorSettings
from aeorsync.core.replication.topology import Topology
from aeorsync.core.suggestions import closest_name, unknown_name_message
from aeorsync.core.thinning import KEEP_VERSIONS_S, MAX_KEEP_S
from aeorsync.runtime.shared_location import SharedStoreLocation
from aeorsync.system import files, user
from aeorsync.wire.compression import Encoding
from aeorsync.wire.limits import MAX_ACK_TIMEOUT_S, MAX_BANDWIDTH

__all__ = [
    "DEFAULT_PROFILE",
    "DEFAULT_URL",
    "KEY_VARIABLE",
    "NEW_PASSPHRASE_VARIABLE",
    "PASSPHRASE_VARIABLE",
    "PROFILE_VARIABLE",
    "SETTINGS",
    "URL_VARIABLE",
    "AuthMode",
    "Exit",
    "LogFormat",
    "Profile",
    "Profiles",
    "Setting",
    "Settings",
    "TargetNode",
    "as_flags",
    "is_loopback",
    "is_service",
    "load",
    "misspelled_variable_warnings",
    "read_secret",
    "resolve_target",
]

PASSPHRASE_VARIABLE: Final = "AEORSYNC_PASSPHRASE"  # noqa: S105  # its name
NEW_PASSPHRASE_VARIABLE: Final = "AEORSYNC_NEW_PASSPHRASE"  # noqa: S105  # its name
_PREFIX: Final = "AEORSYNC_"
_RENAMED: Final = {
    "AEORSYNC_GRAVE_RETENTION": "AEORSYNC_TOMBSTONE_RETENTION",
    "storage.grave_retention": "storage.tombstone_retention",
}
"""Former names, which are errors. With the default in their place, the trash could expire."""

_TYPE_NAMES: Final = {
    int: "a whole number",
    str: "a string",
    bool: "on or off",
    list: "a list of strings",
    dict: "a table of numbers",
}


_PASSWORD: Final = re.compile(r"password\s*=|://[^/@]*:[^/@]*@", re.IGNORECASE)
_AWS_KEY_NAMES: Final = ("ACCESS_KEY_ID", "SECRET_ACCESS_KEY")
_S3_STYLE_VARIABLE: Final = "AWS_VIRTUAL_HOSTED_STYLE_REQUEST"


class Settings(msgspec.Struct, frozen=True):
    """All settings of a node, parsed and checked against each other."""

    data: Path  # the data folder; it need not exist yet
    auth: AuthMode
    identity_file: Path | None  # the file to take keys from; set iff `auth` is `FILE`
    host: str  # listen address or name, without brackets
    port: int  # 0 for any free port
    advertise_url: str | None  # URL for other nodes, without a trailing slash
    peers: tuple[str, ...]  # unique URLs without trailing slashes, in the given order
    join: str | None  # URL of a node of the cluster to join; `join_token` is then set too
    join_token: str | None  # secret; not in the `repr`
    tls_cert: Path | None  # PEM file; set iff `tls_key` is
    tls_key: Path | None  # PEM file
    cluster_ca: Path | None  # PEM file; None for the system's CAs
    jwt_expiry: int  # seconds
    log_format: LogFormat
    sync_interval: int  # seconds
    tombstone_retention: int  # seconds for which tombstones are kept
    # Seconds for which replaced versions are retained. 0 disables retention.
    keep_versions: int = KEEP_VERSIONS_S
    # Maximum hours between garbage collections. With 0, they run only on request.
    gc_interval: int = 24
    scrub_interval: int = 30  # days in which all data is read once; 0 for never
    cors_origins: tuple[str, ...] = ()  # allowed origins; `*` for all; empty for none
    # Networks of proxies that are trusted to report the client's address.
    trusted_proxies: tuple[str, ...] = ()
    console: bool = True
    share: bool = True
    # Base URL of public links, or None to use the URL of the request.
    share_url: str | None = None
    search: bool = True  # whether the node builds a search index on first use
    thumbnails: bool = True  # whether the node decodes images to make thumbnails
    public_port: int = DEFAULT_PUBLIC_PORT  # the port with the trusted certificate
    acme_directory: str = DEFAULT_ACME_DIRECTORY  # the certificate authority that issues it
    # Whether the user agreed to merge two clusters by joining; only a flag can set it.
    merge: bool = False
    name: str = ""  # display name; empty for the host name
    zone: str = ""  # location of this node; empty if not set
    topology: Topology = Topology.MESH  # `MESH` or `EXPLICIT`
    peers_srv: SrvService | None = None  # service whose SRV records name nodes; None for none
    peers_srv_interval: int = 60  # seconds between SRV lookups; 0 for one lookup
    auto_sync: bool = True  # whether peers sync automatically
    consistency: Level = "eventual"  # nodes that must store a write before the response
    ack_timeout: int = 5  # seconds to wait for those nodes
    # Default compression for peer connections.
    compression: Encoding = Encoding.ZSTD
    # Default bandwidth limit for peer connections in kB/s. 0 means no limit.
    bandwidth_limit: int = 0
    # Limit in kB/s for what this node sends to all peers together. 0 means no limit.
    upload_limit: int = 0
    failure_detector: DetectorSettings = DetectorSettings()
    # Seconds after which other nodes take over the copies of an offline node.
    replace_after: int = 600
    cluster_port: int = 0  # the port for dnsplane's nodes; 0 for none
    cluster_token: str = ""  # secret for that port; empty denies all; not in the `repr`
    # Secret for changing settings through the cluster port. Empty denies all.
    admin_token: str = ""
    # Whether the node only receives files. None lets the cluster decide.
    replica_only: bool | None = None
    # Whether the node rejects writes from clients. None lets the cluster decide.
    reject_local_writes: bool | None = None
    tls: bool = False  # whether the node issues its own certificate
    # Fingerprint of the CA of the cluster to join, or None if unknown.
    fingerprint: str | None = None
    # The shared database and bucket, or None to store data in the data folder.
    shared: SharedStoreLocation | None = None
    announce: bool = True  # whether the node announces itself on the local network
    sso: SsoSettings | None = None  # None without single sign-on

    @property
    def has_tls(self) -> bool:
        """Whether the node serves HTTPS."""
        return self.tls or self.tls_cert is not None

    @property
    def scheme(self) -> str:
        """The scheme of the node's own URLs."""
        return "https" if self.has_tls else "http"

    def __repr__(self) -> str:
        names = (name for name in self.__struct_fields__ if not name.endswith("_token"))
        return f"Settings({', '.join(f'{name}={getattr(self, name)!r}' for name in names)})"


def load(
    flags: Mapping[str, str | None],
    environment: Mapping[str, str] = os.environ,
    *,
    default_data: Path | None = None,
) -> Settings:
    """Return the settings from the flags, the environment and the TOML file.

    ``flags`` has the text given for each setting, by its name; None or absent if not given.
    ``default_data`` replaces the default data folder.
    """
    given = {setting.name: RawValue(setting.default, "default") for setting in SETTINGS}
    if default_data is not None:
        given["data"] = RawValue(str(default_data), "default")
    explicit = _from_environment(environment) | _from_flags(flags)
    config = explicit.get("config", given["config"])
    if config.text:
        given |= _from_file(values.parse_path(config))
    settings = _check_consistency(
        _with_stored_login(_build_settings(given | explicit), environment)
    )
    if settings.shared is None:
        return settings
    return replace(settings, shared=with_s3_environment(settings.shared, environment))


def as_flags(flags: Mapping[str, str | None]) -> dict[str, str]:
    """Return the text of each setting that a flag or a variable gives, if a flag can give it."""
    given = _from_environment(os.environ) | _from_flags(flags)
    return {
        setting.name: given[setting.name].text
        for setting in SETTINGS
        if setting.name in given and setting.flags and setting.env not in SECRET_VARIABLES
    }


def read_secret(name: str) -> str:
    """Return the secret in a variable, or in the file that ``NAME_FILE`` names; empty for none.

    Raises:
        StartupError: That file cannot be read.
    """
    return read_env_variable(os.environ, name)


def is_service() -> bool:
    """Whether systemd started this process directly, rather than one of its ancestors."""
    return os.environ.get("SYSTEMD_EXEC_PID") == str(os.getpid())


def has_display() -> bool:
    """Whether there is a display on which to open a browser."""
    return user.has_display(os.environ)


def is_stdout_journal() -> bool:
    """Whether standard output goes to the journal of systemd, which other users may read."""
    try:
        found = files.fstat(1)
    except OSError:  # it was closed
        return False
    return os.environ.get("JOURNAL_STREAM") == f"{found.st_dev}:{found.st_ino}"


@contextmanager
def preserve_environment() -> Iterator[None]:
    """Restore the environment after a library changes it, as other commands may follow."""
    before = dict(os.environ)
    try:
        yield
    finally:
        os.environ.clear()
        os.environ.update(before)


def misspelled_variable_warnings(environment: Mapping[str, str] = os.environ) -> Iterator[str]:
    """Yield a warning for each unknown variable that looks like a misspelt setting."""
    others = [DEBUG_VARIABLE, URL_VARIABLE, CA_VARIABLE, KEY_VARIABLE, PROFILE_VARIABLE]
    others += [DISCOVERY_VARIABLE]
    others += [*SECRET_VARIABLES, *(f"{name}_FILE" for name in SECRET_VARIABLES)]
    others += [setting.env for setting in SETTINGS]
    known = {name.removeprefix(_PREFIX) for name in others}
    for name in sorted(environment):
        word = name.removeprefix(_PREFIX)
        if name != word and word not in known and (meant := closest_name(word, known)):
            yield f"unknown variable {name}; did you mean {_PREFIX}{meant}?"


def _from_flags(flags: Mapping[str, str | None]) -> dict[str, RawValue]:
    texts = ((setting, flags.get(setting.name)) for setting in SETTINGS)
    return {s.name: RawValue(text, s.flag) for s, text in texts if text is not None}


def _from_environment(environment: Mapping[str, str]) -> dict[str, RawValue]:
    for name, current in _RENAMED.items():
        if environment.get(name):
            raise config_error(f"{name} is no longer a setting; rename it to {current}")
    return {
        setting.name: RawValue(text, setting.env)
        for setting in SETTINGS
        if (text := read_env_variable(environment, setting.env))
    }


def _from_file(path: Path) -> dict[str, RawValue]:
    known = {setting.toml: setting for setting in SETTINGS if setting.toml}
    given: dict[str, RawValue] = {}
    # The same file may list synced folders and their limit, which `config.folders` reads.
    for key, value in _flatten_table(toml.read(path), sections=_section_names(known)):
        if key in {"sync", "bandwidth_limit"}:
            continue
        if key in _RENAMED:
            raise config_error(
                f"{path}: {key} is no longer a setting; rename it to {_RENAMED[key]}"
            )
        if key not in known:
            raise config_error(f"{path}: {unknown_name_message('setting', key, list(known))}")
        given[known[key].name] = _as_text(known[key], value, f"{path}: {key}")
    return given


def _section_names(keys: Mapping[str, Setting]) -> set[str]:
    """Return the dotted name of every table that may hold a key."""
    parts = [key.split(".") for key in keys]
    return {".".join(part[:size]) for part in parts for size in range(1, len(part))}


def _flatten_table(
    table: Mapping[str, object], sections: set[str], prefix: str = ""
) -> Iterator[tuple[str, object]]:
    """Yield each dotted key with its value, descending into known tables only."""
    for key, value in table.items():
        dotted = f"{prefix}{key}"
        if dotted in sections and isinstance(value, dict):
            yield from _flatten_table(value, sections, f"{dotted}.")
        else:
            yield dotted, value


def _as_text(setting: Setting, value: object, origin: str) -> RawValue:
    if setting.kind is list and isinstance(value, list):
        texts = [item for item in value if isinstance(item, str) and "," not in item]
        if len(texts) == len(value):
            return RawValue(",".join(texts), origin)
    if setting.kind is dict and isinstance(value, dict):
        return RawValue(",".join(f"{name}={number}" for name, number in value.items()), origin)
    # A list may be a comma-separated string, and a switch may be `on` or `off`. In Python True is
    # an int, but here it is a mistake.
    others: dict[type, set[type]] = {list: {str}, dict: {str}, bool: {bool, str}}
    if type(value) not in others.get(setting.kind, {setting.kind}):
        found = (
            ""
            if setting.env in SECRET_VARIABLES or setting.name == "postgres"
            else f", not {value!r:.60}"
        )
        raise config_error(f"{origin}: must be {_TYPE_NAMES[setting.kind]}{found}")
    return RawValue(str(value), origin)


def _build_settings(given: Mapping[str, RawValue]) -> Settings:
    auth, identity_file = values.parse_auth(given["auth"])
    return Settings(
        data=values.parse_path(given["data"]),
        shared=parse_shared(given),
        sso=read_sso_settings(given),
        auth=auth,
        identity_file=identity_file,
        host=values.parse_host(given["host"]),
        port=values.parse_int(given["port"], 0, 65_535),
        cluster_port=values.parse_int(given["cluster_port"], 0, 65_535),
        cluster_token=given["cluster_token"].text.strip(),
        admin_token=given["admin_token"].text.strip(),
        advertise_url=values.parse_optional_url(given["advertise_url"]),
        name=values.parse_name(given["name"]),
        zone=values.parse_name(given["zone"]),
        topology=values.parse_topology(given["topology"]),
        peers_srv=values.parse_srv(given["peers_srv"]),
        peers_srv_interval=values.parse_int(given["peers_srv_interval"], 0, 86_400),
        peers=values.parse_list(given["peers"], parse_url),
        join=values.parse_optional_url(given["join"]),
        join_token=given["join_token"].text.strip() or None,
        tls_cert=values.parse_optional_path(given["tls_cert"]),
        tls_key=values.parse_optional_path(given["tls_key"]),
        tls=values.parse_auto(given["tls"], "; to use your own certificate, use --tls-cert"),
        fingerprint=values.parse_optional_fingerprint(given["fingerprint"]),
        cors_origins=values.parse_list(given["cors_origins"], values.parse_origin),
        trusted_proxies=values.parse_list(given["trusted_proxies"], values.parse_network),
        console=values.parse_switch(given["console"]),
        share=values.parse_switch(given["share"]),
        share_url=values.parse_optional_url(given["share_url"]),
        announce=values.parse_switch(given["announce"]),
        search=values.parse_auto(given["search"]),
        thumbnails=values.parse_auto(given["thumbnails"]),
        public_port=values.parse_int(given["public_port"], 1, 65_535),
        acme_directory=values.parse_optional_url(given["acme_directory"])
        or DEFAULT_ACME_DIRECTORY,
        cluster_ca=values.parse_optional_path(given["cluster_ca"]),
        replica_only=values.parse_optional_switch(given["replica_only"]),
        reject_local_writes=values.parse_optional_switch(given["reject_local_writes"]),
        jwt_expiry=values.parse_int(given["jwt_expiry"], 60, 4 * WEEK),
        log_format=values.parse_log_format(given["log_format"]),
        sync_interval=values.parse_int(given["sync_interval"], 1, 3600),
        failure_detector=values.parse_detector_settings(given["failure_detector"]),
        replace_after=values.parse_int(given["replace_after"], 10, 2_592_000),
        auto_sync=values.parse_switch(given["auto_sync"]),
        consistency=values.parse_consistency(given["consistency"]),
        ack_timeout=values.parse_int(given["ack_timeout"], 1, MAX_ACK_TIMEOUT_S),
        compression=values.parse_compression(given["compression"]),
        bandwidth_limit=values.parse_int(given["bandwidth_limit"], 0, MAX_BANDWIDTH),
        upload_limit=values.parse_int(given["upload_limit"], 0, MAX_BANDWIDTH),
        gc_interval=values.parse_int(given["gc_interval"], 0, 8760),
        scrub_interval=values.parse_int(given["scrub_interval"], 0, 3650),
        tombstone_retention=values.parse_duration(
            given["tombstone_retention"], 1, MAX_RETENTION_S
        ),
        keep_versions=values.parse_duration(given["keep_versions"], 0, MAX_KEEP_S),
    )


def _with_stored_login(settings: Settings, environment: Mapping[str, str]) -> Settings:
    """For joining, default to the API key and trusted CA of the stored login."""
    if settings.join is None:
        return settings
    return replace(
        settings,
        join_token=settings.join_token or stored_key(settings.join, environment),
        fingerprint=settings.fingerprint
        or Profiles.for_current_user(environment).ca_fingerprint_of(settings.join),
    )


def with_s3_environment(
    place: SharedStoreLocation, environment: Mapping[str, str]
) -> SharedStoreLocation:
    """Add the S3 credentials, region and addressing style from the environment.

    Raises `StartupError` if no credentials are configured.
    """
    place = replace(
        place,
        region=environment.get("AWS_REGION") or place.region,
        is_virtual_hosted=environment.get(_S3_STYLE_VARIABLE, "").lower() in {"true", "1"},
    )
    name, secret = (environment.get(f"AWS_{key}", "") for key in _AWS_KEY_NAMES)
    if name and secret:
        return replace(place, keys=(name, secret))
    if place.credentials is None and not place.uses_machine_credentials:
        raise config_error(
            "the bucket needs credentials: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, "
            "or set AEORSYNC_S3_CREDENTIALS to a credentials file"
        )
    return place


def parse_shared(given: Mapping[str, RawValue]) -> SharedStoreLocation | None:
    """Return the shared store's location, or None if the data folder is used."""
    match given["store"].text:
        case "embedded":
            others = [given[name] for name in ("postgres", "s3", "own_url") if given[name].text]
            if others:
                raise config_error(f"{others[0].origin} requires --store shared")
            return None
        case "shared":
            return _parse_shared_location(given)
        case _:
            raise given["store"].error("is not a store: use embedded or shared")


def _parse_shared_location(given: Mapping[str, RawValue]) -> SharedStoreLocation:
    postgres, s3, credentials = given["postgres"], given["s3"], given["s3_credentials"].text
    if not (postgres.text and s3.text):
        raise config_error("--store shared needs --postgres and --s3")
    if _PASSWORD.search(postgres.text):
        # The message omits the value, which contains a password.
        raise config_error(
            f"{postgres.origin} contains a password, which other users could read: put it "
            "into the file that PGPASSFILE names, or use a client certificate"
        )
    parts = urlsplit(parse_url(s3))
    bucket, _, prefix = parts.path.strip("/").partition("/")
    if not bucket:
        raise s3.error("names no bucket: write https://HOST/BUCKET")
    if parts.scheme != "https" and not is_loopback(parts.hostname or ""):
        raise s3.error("is not encrypted: use https")
    is_machine = credentials == "machine"
    return SharedStoreLocation(
        postgres=postgres.text,
        endpoint=f"{parts.scheme}://{parts.netloc}",
        bucket=bucket,
        prefix=prefix,
        credentials=Path(credentials).expanduser() if credentials and not is_machine else None,
        uses_machine_credentials=is_machine,
        own_url=parse_optional_url(given["own_url"]),
    )


def _check_consistency(settings: Settings) -> Settings:
    """Return settings after checking that they do not contradict each other."""
    if settings.auth is AuthMode.DISABLED and not is_loopback(settings.host):
        raise config_error(
            f"auth is disabled and host is {settings.host}: anyone who can reach this machine "
            "could read and change every file. Use --host 127.0.0.1 or --auth self"
        )
    if settings.auth is AuthMode.DISABLED and settings.trusted_proxies:
        raise config_error(
            "auth is disabled and a proxy is trusted: anyone who can reach the proxy could "
            "read and change every file. Use --auth self"
        )
    if settings.sso is not None and (settings.auth is AuthMode.DISABLED or not settings.console):
        raise config_error("single sign-on does not work with --auth disabled or --console off")
    if settings.join is not None and settings.join_token is None:
        raise config_error(
            f"--join needs a root key of that cluster: aeorsync login {settings.join} stores it,"
            " or set AEORSYNC_JOIN_TOKEN to it"
        )
    if (settings.tls_cert is None) != (settings.tls_key is None):
        raise config_error("--tls-cert and --tls-key must be used together")
    if settings.tls:
        _check_auto_tls(settings)
    if settings.shared is not None:
        _check_shared(settings)
    return settings


def _check_shared(settings: Settings) -> None:
    """Reject settings that contradict ``--store shared``."""
    if settings.auth is not AuthMode.FILE:
        raise config_error(
            "--store shared needs the same keys on each machine: --auth "
            "file:///path/to/identity; the first start creates that file, which you must "
            "copy to the other machines"
        )
    if settings.join is not None:
        raise config_error(
            "--store shared cannot --join a cluster: use the identity file of that cluster, and"
            " --peers with its nodes"
        )
    if settings.tls or settings.cluster_port:
        raise config_error("--store shared does not work with --tls auto or --cluster-port")


def _check_auto_tls(settings: Settings) -> None:
    """Reject settings that contradict ``--tls auto``."""
    if settings.tls_cert is not None:
        raise config_error(
            "--tls auto creates a certificate, and --tls-cert specifies another one: use "
            "only one of them"
        )
    if settings.trusted_proxies:
        raise config_error(
            "--tls auto is for clients that reach the node directly, but a proxy is trusted. "
            "The proxy has its own certificate, so omit --tls. Use --host 127.0.0.1 if the "
            "proxy runs on this machine, or else give this node a certificate with --tls-cert"
        )
    if settings.advertise_url is not None and not settings.advertise_url.startswith("https:"):
        raise config_error(
            f"--tls auto serves only HTTPS, but --advertise-url is {settings.advertise_url}: "
            "write https://"
        )
