"""Opens the data of a node that several processes share."""

from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING

from aeorsync.config.settings import Settings
from aeorsync.config.values import config_error
from aeorsync.errors import AeorError
from aeorsync.node.storage.data_folder import DataFolder
from aeorsync.node.storage.repository import Repository
from aeorsync.runtime.clock import SystemClock
from aeorsync.runtime.command_lines import quote
from aeorsync.runtime.shared_location import SharedStoreLocation
from aeorsync.system import network

if TYPE_CHECKING:
    from aeorsync.node.storage.shared.store import SharedStore


def open_shared(
    settings: Settings, folder: DataFolder, location: SharedStoreLocation
) -> Repository:
    """Open or create the repository in the database and the bucket. Blocking.

    The data folder holds only files that are private to this process.
    """
    require_shared_store_support()
    if not folder.is_new:
        text = (
            f"{settings.data} contains the data of a node with a local store; nothing was "
            "changed. Choose another folder with -D, or move the data, with the same "
            f"--postgres, --s3 and --auth: aeorsync move -D {quote(str(settings.data))} "
            "--to shared"
        )
        raise config_error(text)
    folder.create()
    store = open_shared_store(location, folder.path)
    try:
        return Repository(store, SystemClock(), settings.keep_versions)
    except BaseException:
        with suppress(AeorError):
            store.close()
        raise


def require_shared_store_support() -> None:
    """Raise `StartupError` if the shared store cannot run on this system."""
    if not network.can_monitor_sockets():
        text = (
            "the shared store runs only on Linux; nothing was changed. Use the embedded store "
            "here (--store embedded), or run this command on Linux"
        )
        raise config_error(text)


def open_shared_store(location: SharedStoreLocation, folder: Path | None = None) -> SharedStore:
    """Open or create the store in the database and the bucket. Blocking.

    ``folder`` is the data folder of this process, or None if it needs none.
    """
    try:
        from aeorsync.node.storage.shared.opening import open_store  # noqa: PLC0415
    except ModuleNotFoundError as error:
        text = f"--store shared needs {error.name}: pip install 'aeorsync[shared]'"
        raise config_error(text) from error
    return open_store(location, folder)
