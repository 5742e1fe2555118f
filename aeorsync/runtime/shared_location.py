"""The location of a shared store, importable without the store's client libraries."""

from pathlib import Path

import msgspec


class SharedStoreLocation(msgspec.Struct, frozen=True):
    """The database and bucket in which several processes store one node's data."""

    postgres: str  # database connection string, without a password
    endpoint: str
    bucket: str
    prefix: str = ""  # folder in the bucket, or empty for the whole bucket
    # File with the bucket's access keys, or None to use the keys in the environment.
    credentials: Path | None = None
    uses_machine_credentials: bool = (
        False  # whether to allow the virtual machine's credentials instead
    )
    # URL at which the other processes reach this process, or None to infer it.
    own_url: str | None = None
    region: str = "us-east-1"
    # Whether the bucket name is part of the host name instead of the path.
    is_virtual_hosted: bool = False
    # Access key ID and secret from the environment, if any. Omitted from the `repr`.
    keys: tuple[str, str] | None = None

    def __repr__(self) -> str:
        return f"SharedPlace({self.endpoint}/{self.bucket}/{self.prefix})"
