"""Turns the settings of a listed folder into the options of its passes."""

from aeorsync.config.folders import SyncFolder
from aeorsync.device.folder.model.options import Options


def pass_options(folder: SyncFolder, *, dry_run: bool = False) -> Options:
    """Return the options for a pass of a folder."""
    return Options(
        direction=folder.direction,
        home=folder.home,
        include=folder.include,
        exclude=folder.exclude,
        delete_local=folder.delete_local,
        delete_remote=folder.delete_remote,
        max_delete=folder.max_delete,
        configured_path=folder.remote.path,
        keep_path=folder.keep_path,
        dry_run=dry_run,
    )
