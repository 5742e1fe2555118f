"""Lists all settings of a node in one table.

The loader and the help of the command line use this table. ``scripts/fix`` copies it into
``docs/reference/settings.md``.
"""

from typing import Final

import msgspec

from aeorsync.core.addresses import DEFAULT_ACME_DIRECTORY, DEFAULT_PUBLIC_PORT
from aeorsync.wire.limits import MAX_ACK_TIMEOUT_S

WEEK: Final = 7 * 24 * 3600
MAX_RETENTION_S: Final = 3650 * 24 * 3600


class Setting(msgspec.Struct, frozen=True, kw_only=True):
    """One setting of a node."""

    name: str  # also the name of the field in `Settings`
    # The flags, if they differ from the name with dashes. Empty for an advanced setting, which has
    # only a variable and a TOML key.
    other_flags: tuple[str, ...] | None = None
    toml: str  # dotted TOML key; empty if it cannot be set in the file
    default: str = ""  # as text; empty for none
    help: str
    metavar: str
    # The type in the TOML file. A list or a table of numbers may also be a comma-separated string.
    kind: type[str | int | bool | list[str] | dict[str, int]] = str

    @property
    def flags(self) -> tuple[str, ...]:
        """Return all flags of the setting on the command line."""
        usual = f"--{self.name.replace('_', '-')}"
        return (usual,) if self.other_flags is None else self.other_flags

    @property
    def flag(self) -> str:
        """Return the long flag, or the environment variable if there is no flag."""
        return next((flag for flag in self.flags if flag.startswith("--")), self.env)

    @property
    def env(self) -> str:
        """Return the environment variable."""
        return f"AEORSYNC_{self.name.upper()}"


SETTINGS: Final = (
    Setting(
        name="data",
        other_flags=("-D", "--database"),
        toml="storage.database",
        default="data.aeorsync",
        help="Folder that holds all data of this node. Created if missing.",
        metavar="FOLDER",
    ),
    Setting(
        name="store",
        toml="storage.store",
        default="embedded",
        help="Store data in the data folder (embedded), or in PostgreSQL and S3 (shared).",
        metavar="embedded|shared",
    ),
    Setting(
        name="postgres",
        toml="storage.postgres",
        help="With --store shared: the database connection string, without a password.",
        metavar="CONNINFO",
    ),
    Setting(
        name="s3",
        toml="storage.s3",
        help="With --store shared: the bucket, as https://HOST/BUCKET or .../BUCKET/PREFIX.",
        metavar="URL",
    ),
    Setting(
        name="s3_credentials",
        other_flags=(),
        toml="storage.s3_credentials",
        help="File with the bucket's keys, or machine to use this virtual machine's credentials.",
        metavar="FILE|machine",
    ),
    Setting(
        name="own_url",
        toml="server.own_url",
        help="With --store shared: URL at which the node's other processes reach this one. "
        "Detected by default.",
        metavar="URL",
    ),
    Setting(
        name="auth",
        toml="auth.mode",
        default="self",
        help="Authentication: self (keys stored by this node), disabled (loopback only), or "
        "file:///path/to/identity for an identity file.",
        metavar="MODE",
    ),
    Setting(
        name="oidc_issuer",
        other_flags=(),
        toml="auth.oidc.issuer",
        help="Issuer URL of the OpenID Connect provider for single sign-on.",
        metavar="URL",
    ),
    Setting(
        name="oidc_client_id",
        other_flags=(),
        toml="auth.oidc.client_id",
        help="Client id of this node at that provider.",
        metavar="ID",
    ),
    Setting(
        name="oidc_client_secret_file",
        other_flags=(),
        toml="auth.oidc.client_secret_file",
        help="File that contains the client secret. Omit it for a public client.",
        metavar="FILE",
    ),
    Setting(
        name="oidc_url",
        other_flags=(),
        toml="auth.oidc.url",
        help="HTTPS URL at which browsers reach this node. The redirect URI is URL/console/.",
        metavar="URL",
    ),
    Setting(
        name="oidc_admit",
        other_flags=(),
        toml="auth.oidc.admit",
        help="Who may use single sign-on; by default, every account of the provider.",
        metavar="GROUP|EMAIL|@DOMAIN,...",
        kind=list,
    ),
    Setting(
        name="oidc_own_folders",
        other_flags=(),
        toml="auth.oidc.own_folders",
        help="Whether single sign-on gives each person a folder of their own; off by default.",
        metavar="on|off",
        kind=bool,
    ),
    Setting(
        name="oidc_groups",
        other_flags=(),
        toml="auth.oidc.groups",
        help="Comma-separated folders to share with the provider's groups.",
        metavar="GROUP=view|edit:/FOLDER,...",
        kind=list,
    ),
    Setting(
        name="host",
        toml="server.host",
        default="0.0.0.0",  # noqa: S104  # a sync server must be reachable
        help="Address to listen on.",
        metavar="ADDRESS",
    ),
    Setting(
        name="port",
        other_flags=("-p", "--port"),
        toml="server.port",
        default="6830",
        help="Port to listen on, 0 to 65535. 0 picks any free port.",
        metavar="PORT",
        kind=int,
    ),
    Setting(
        name="cluster_port",
        toml="server.cluster_port",
        default="0",
        help="Port for dnsplane's nodes, 0 to 65535. 0 disables it.",
        metavar="PORT",
        kind=int,
    ),
    Setting(
        name="cluster_token",
        toml="cluster.token",
        help="Secret for access to the cluster port. If unset, all access is denied. Flags are "
        "visible in ps.",
        metavar="TOKEN",
    ),
    Setting(
        name="admin_token",
        toml="cluster.admin_token",
        help="Secret that allows changing settings through the cluster port.",
        metavar="TOKEN",
    ),
    Setting(
        name="advertise_url",
        toml="server.advertise_url",
        help="URL at which other nodes and devices reach this node. Detected by default.",
        metavar="URL",
    ),
    Setting(
        name="announce",
        toml="server.announce",
        default="on",
        help="Whether a node with --tls auto announces itself on the local network, so that "
        "devices find it at a new address. Use off on a rented machine.",
        metavar="on|off",
        kind=bool,
    ),
    Setting(
        name="name",
        toml="server.name",
        help="Name of this node, which must be unique among running nodes. Defaults to the host "
        "name.",
        metavar="NAME",
    ),
    Setting(
        name="zone",
        toml="cluster.zone",
        help="Location of this node, such as a room, site or rack. Visible to all nodes.",
        metavar="ZONE",
    ),
    Setting(
        name="topology",
        toml="cluster.topology",
        default="mesh",
        help="Connect to all members (mesh), or only to the given peers (explicit).",
        metavar="mesh|explicit",
    ),
    Setting(
        name="peers_srv",
        toml="cluster.peers_srv",
        help="DNS name whose SRV records list peers: _aeorsync._tcp.example.org, or "
        "NAME@SERVER:PORT to ask a specific DNS server.",
        metavar="NAME",
    ),
    Setting(
        name="peers_srv_interval",
        toml="cluster.peers_srv_interval_seconds",
        default="60",
        help="Seconds between SRV lookups, 0 to 86400. With 0, look up only at startup.",
        metavar="SECONDS",
        kind=int,
    ),
    Setting(
        name="peers",
        toml="cluster.peers",
        help="Comma-separated URLs of other nodes in this cluster to sync with.",
        metavar="URL,...",
        kind=list,
    ),
    Setting(
        name="join",
        toml="cluster.join",
        help="URL of a node in the cluster to join. Requires a root key of that cluster.",
        metavar="URL",
    ),
    Setting(
        name="join_token",
        toml="",
        help="Root key or invitation code for --join. Defaults to the stored login's key. "
        "Flags are visible in ps.",
        metavar="KEY",
    ),
    Setting(
        name="tls_cert",
        toml="server.tls.cert",
        help="PEM file with the certificate chain. Requires the private key too.",
        metavar="FILE",
    ),
    Setting(
        name="tls_key",
        toml="server.tls.key",
        help="PEM file with the private key. Requires the certificate too.",
        metavar="FILE",
    ),
    Setting(
        name="tls",
        toml="server.tls.mode",
        default="off",
        help="With auto, serve HTTPS with a certificate that this node creates and renews.",
        metavar="auto|off",
    ),
    Setting(
        name="fingerprint",
        toml="cluster.fingerprint",
        help="With --join https://...: the CA fingerprint that the other node printed at its "
        "first start. Defaults to the stored login's.",
        metavar="SHA256",
    ),
    Setting(
        name="cors_origins",
        toml="server.cors.origins",
        help="Comma-separated origins whose web pages may call the API, or * for all.",
        metavar="ORIGIN,...",
        kind=list,
    ),
    Setting(
        name="console",
        toml="server.console",
        default="on",
        help="Whether to serve the web console at this address: on or off.",
        metavar="on|off",
        kind=bool,
    ),
    Setting(
        name="share",
        toml="server.share",
        default="on",
        help="Whether this node creates and serves public links: on or off.",
        metavar="on|off",
        kind=bool,
    ),
    Setting(
        name="share_url",
        toml="server.share_url",
        help="Base URL of public links, if it differs from the node's own URL.",
        metavar="URL",
    ),
    Setting(
        name="search",
        toml="storage.search",
        default="auto",
        help="With auto, the first search builds an index, which is then kept up to date. With "
        "off, search is disabled and the index is deleted.",
        metavar="auto|off",
    ),
    Setting(
        name="thumbnails",
        toml="storage.thumbnails",
        default="auto",
        help="With auto, the node makes thumbnails on request, and keeps up to 1 GB of them. "
        "With off, the browser makes them.",
        metavar="auto|off",
    ),
    Setting(
        name="public_port",
        toml="server.public_port",
        default=str(DEFAULT_PUBLIC_PORT),
        help="Port for browsers, once `aeorsync addresses public` has given the node a name.",
        metavar="PORT",
        kind=int,
    ),
    Setting(
        name="acme_directory",
        toml="server.acme_directory",
        default=DEFAULT_ACME_DIRECTORY,
        help="URL of the certificate authority for that name. The default is Let's Encrypt.",
        metavar="URL",
    ),
    Setting(
        name="trusted_proxies",
        toml="server.trusted_proxies",
        help="Comma-separated addresses or networks of reverse proxies trusted to report the "
        "client's address.",
        metavar="ADDRESS,...",
        kind=list,
    ),
    Setting(
        name="cluster_ca",
        toml="cluster.ca",
        help="PEM file of the CAs that sign peers' certificates, used instead of the system's.",
        metavar="FILE",
    ),
    Setting(
        name="replica_only",
        toml="cluster.replica_only",
        help="Whether this node only receives files from peers and sends none: on or off.",
        metavar="on|off",
        kind=bool,
    ),
    Setting(
        name="reject_local_writes",
        toml="cluster.reject_local_writes",
        help="Whether this node rejects file changes from clients: on or off.",
        metavar="on|off",
        kind=bool,
    ),
    Setting(
        name="jwt_expiry",
        toml="auth.jwt_expiry_seconds",
        default=str(WEEK),
        help=f"Seconds until an access token expires, 60 to {4 * WEEK}.",
        metavar="SECONDS",
        kind=int,
    ),
    Setting(
        name="log_format",
        toml="server.log_format",
        default="pretty",
        help="Format of the log on stderr: pretty (human-readable) or json (one object per line).",
        metavar="FORMAT",
    ),
    Setting(
        name="sync_interval",
        toml="cluster.sync_interval_seconds",
        default="30",
        help="Seconds between pulls from each peer when no event triggers one, 1 to 3600.",
        metavar="SECONDS",
        kind=int,
    ),
    Setting(
        name="failure_detector",
        other_flags=(),
        toml="cluster.failure_detector",
        help="Thresholds for treating an unresponsive peer as suspected or failed.",
        metavar="NAME=NUMBER,...",
        kind=dict,
    ),
    Setting(
        name="replace_after",
        toml="cluster.replace_after_seconds",
        default="600",
        help="Seconds a node may be offline or full before others take over its copies, 10 to "
        "2592000. Use the same value on all nodes.",
        metavar="SECONDS",
        kind=int,
    ),
    Setting(
        name="auto_sync",
        toml="cluster.auto_sync",
        default="on",
        help="Sync with peers automatically as files change (on), or only on request (off).",
        metavar="on|off",
        kind=bool,
    ),
    Setting(
        name="consistency",
        toml="cluster.consistency",
        default="eventual",
        help="Nodes that must store a write before it is acknowledged: eventual, quorum, "
        "strong or N.",
        metavar="LEVEL",
    ),
    Setting(
        name="ack_timeout",
        toml="cluster.ack_timeout_seconds",
        default="5",
        help=f"Seconds to wait for other nodes to acknowledge a write, 1 to {MAX_ACK_TIMEOUT_S}.",
        metavar="SECONDS",
        kind=int,
    ),
    Setting(
        name="compression",
        toml="cluster.compression",
        default="zstd",
        help="Compression for peer connections: zstd, gzip or none. Each connection can override "
        "it.",
        metavar="zstd|gzip|none",
    ),
    Setting(
        name="bandwidth_limit",
        toml="cluster.bandwidth_limit",
        default="0",
        help="Default bandwidth (speed) limit per peer connection, in kB/s. 0 means no limit.",
        metavar="KB/S",
        kind=int,
    ),
    Setting(
        name="upload_limit",
        toml="cluster.upload_limit",
        default="0",
        help="Bandwidth (speed) limit for what this node sends to all peers together, in kB/s. "
        "0 means no limit.",
        metavar="KB/S",
        kind=int,
    ),
    Setting(
        name="gc_interval",
        toml="storage.gc_interval_hours",
        default="24",
        help="Maximum hours between garbage collections, 0 to 8760. With 0, run only on request.",
        metavar="HOURS",
        kind=int,
    ),
    Setting(
        name="scrub_interval",
        toml="storage.scrub_interval_days",
        default="30",
        help="Days in which all data is read once to find damage, 0 to 3650. With 0, it never is.",
        metavar="DAYS",
        kind=int,
    ),
    Setting(
        name="tombstone_retention",
        toml="storage.tombstone_retention",
        default="30d",
        help="Minimum time to keep deleted files (the trash) and their tombstones, like 30d, 12h "
        "or 90m, from 1s to 3650d. Use the same value on all nodes.",
        metavar="TIME",
    ),
    Setting(
        name="keep_versions",
        toml="storage.keep_versions",
        default="30d",
        help="How long to keep replaced versions of files, up to 3650d. With 0, they are not "
        "kept. Use the same value on all nodes.",
        metavar="TIME",
    ),
    Setting(
        name="config",
        other_flags=("-c", "--config"),
        toml="",
        help="TOML file with settings. Flags and environment variables override it.",
        metavar="FILE",
    ),
)
