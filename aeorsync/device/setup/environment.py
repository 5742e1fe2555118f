"""Stores the proxy and certificate variables for the services of folders and mounts."""

from aeorsync.config import service_environment
from aeorsync.config.folders import SyncFolder
from aeorsync.config.service_definitions import mount_services
from aeorsync.config.target import stored_ca_file
from aeorsync.device.setup.nesting import listed_folders
from aeorsync.errors import AeorError
from aeorsync.remote.proxies import proxy_for


def save_sync_environment(folder: SyncFolder) -> None:
    """Give the sync service the variables that it needs for a folder."""
    url = folder.remote.url
    has_others = any(one.remote.url != url for one in listed_folders()) or bool(mount_services())
    save_service_environment(url, folder.profile, keep_stored=has_others)


def save_service_environment(url: str, profile: str | None, *, keep_stored: bool) -> None:
    """Give the services the variables that this command needs to reach a server."""
    try:
        uses_proxy = proxy_for(url) is not None
        authority = stored_ca_file(url, profile)
    except AeorError:  # the first pass reports that
        return
    service_environment.save(
        uses_proxy=uses_proxy,
        uses_certificates=url.startswith("https:") and authority is None,
        keep_stored=keep_stored,
    )
