"""Asks where a new node keeps its data (`operations.data_link`)."""

from pathlib import Path
from typing import Final

import typer

from aeorsync.cli.output.confirm import ask_yes_no
from aeorsync.config.settings import Exit
from aeorsync.config.values import CommandError
from aeorsync.config.xdg import app_directory, data_variable
from aeorsync.core.plurals import format_size
from aeorsync.node.operations.data_link import (
    other_data_folder,
    reject_whole_disk,
    switch_data_link,
)
from aeorsync.node.storage.data_folder import DataFolder
from aeorsync.runtime import durable, presence
from aeorsync.system import volumes

_USABLE_FRACTION: Final = 0.9
"""The part of a disk's free space that the data of a new server may take."""


def choose_data_folder(
    requested: str | None, *, may_ask: bool, joining_bytes: int | None = None
) -> None:
    """Set up the data folder of a new node from ``-D``, ``AEORSYNC_DATA`` or a question.

    ``joining_bytes`` is the size of the cluster that the node will join. The folder must then have
    room for that, and no other node.
    """
    needed_bytes = joining_bytes or 0
    default = app_directory("XDG_DATA_HOME")
    durable.make_private_parent(default)
    text = requested or data_variable()
    if not text and may_ask and not presence.exists(default):
        free = format_size(volumes.space(default.parent).free)
        question = f"Where should the server keep its data?\n[{default}, {free} free]"
        text = typer.prompt(question, default="", show_default=False, err=True).strip()
    if target := other_data_folder(text):
        reject_whole_disk(target)
        folder = DataFolder(target)
        folder.check_usable()
        if joining_bytes is not None and not folder.is_new:
            raise CommandError(
                f"{target} has the data of an earlier server; nothing was set up. Repeat the "
                "command, and name a new or an empty folder with -D",
                Exit.DATA_UNUSABLE,
            )
        _require_space(target, needed_bytes, may_ask=may_ask)
        folder.create()
        switch_data_link(target)
    else:
        _require_space(default, needed_bytes, may_ask=may_ask)


def _require_space(folder: Path, needed_bytes: int, *, may_ask: bool) -> None:
    """Refuse a folder that is too small, unless the user knows that less data will arrive."""
    free = volumes.space(folder if folder.exists() else folder.parent).free
    if needed_bytes <= free * _USABLE_FRACTION:
        return
    text = (
        f"{folder} has {format_size(free)} free, which is too little for "
        f"{format_size(needed_bytes)} and a tenth to spare"
    )
    if not (may_ask and ask_yes_no(f"{text}. Use it anyway?")):
        advice = "Repeat the command, and name a folder on a larger disk with -D"
        raise CommandError(f"{text}; nothing was set up. {advice}", Exit.DATA_UNUSABLE)
