"""Says where a shared store is; settings know it without the libraries that open it."""

from pathlib import Path

import msgspec


class SharedPlace(msgspec.Struct, frozen=True):
    """Where several processes keep the data of one node."""

    postgres: str  # connection string of the database; it has no password
    endpoint: str
    bucket: str
    prefix: str = ""  # folder in the bucket; empty for the whole
    # File with the keys of the bucket; None for those in the environment.
    credentials: Path | None = None
    is_machine: bool = False  # whether the virtual machine may be asked for keys instead
    # URL at which the other processes reach this one; None if it can be guessed.
    own_url: str | None = None
    region: str = "us-east-1"
    # Whether the name of the bucket is a part of the host's, and not of the path.
    is_in_host: bool = False
    # Id and secret of the key in the environment; None without one. Not in the `repr`.
    keys: tuple[str, str] | None = None

    def __repr__(self) -> str:
        return f"SharedPlace({self.endpoint}/{self.bucket}/{self.prefix})"
