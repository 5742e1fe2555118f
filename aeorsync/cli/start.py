"""``aeorsync start``: runs a node until it is stopped."""

import asyncio
import logging
import sys
from collections.abc import Iterator
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Annotated, Final

import typer
from msgspec.structs import replace

from aeorsync.cli.commands import Commands, flag
from aeorsync.cli.output.confirm import confirm
from aeorsync.cli.setting_option import setting_option, with_setting_options
from aeorsync.config.settings import is_service, load, misspelled_variable_warnings
from aeorsync.config.switches import is_debug_enabled
from aeorsync.errors import RetryableStartupError, StartupError
from aeorsync.node.operations.joined_node import record_joined_node

EPILOG: Final = """\
Examples:

aeorsync start -D nodeA.aeorsync

aeorsync start -D nodeB.aeorsync -p 6831 --join http://localhost:6830

aeorsync start -D trial.aeorsync -p 6832 --auth disabled --host 127.0.0.1

--join uses the root key stored by aeorsync login URL, or AEORSYNC_JOIN_TOKEN.
"""

_RETRY_DELAY_S: Final = 5.0
"""The delay before a service retries a start whose dependencies are not ready."""

commands = Commands()


@commands.command("start", epilog=EPILOG)
@with_setting_options
def start(
    *,
    merge: Annotated[
        bool,
        flag(
            "--merge",
            "With --join, for this start only: merge this node's cluster with the other one.",
        ),
    ] = False,
    config: Annotated[str | None, setting_option("config")] = None,
    **flags: str | None,
) -> None:
    """Run a node until it is stopped with Ctrl-C or SIGTERM.

    Settings are taken from flags, then environment variables (in parentheses), then the --config
    file, then the defaults.
    """
    flags["config"] = config
    settings = replace(load(flags), merge=merge)
    # Imported here: the server takes a while to load, and help and usage errors do not need it.
    from aeorsync.runtime import resources  # noqa: PLC0415

    resources.reduce_gc_frequency()  # imported modules are never freed
    from aeorsync.cli.output import banner  # noqa: PLC0415
    from aeorsync.node.cluster.members.join import MergeError  # noqa: PLC0415
    from aeorsync.node.server.first_contact import UnknownAuthorityError  # noqa: PLC0415
    from aeorsync.node.server.node import ReadyInfo, run  # noqa: PLC0415
    from aeorsync.runtime import log  # noqa: PLC0415

    log.set_up(settings.log_format, level=logging.DEBUG if is_debug_enabled() else logging.INFO)
    for text in (*misspelled_variable_warnings(), *warn_if_in_synced_folder(settings.data)):
        log.get_logger(__name__).warning(text)
    as_json = settings.log_format == "json"
    reread = partial(load, flags)

    def show(ready: ReadyInfo) -> None:
        if ready.has_joined:
            record_joined_node(settings, flags)
        banner.print_banner(ready, as_json=as_json)

    while True:
        try:
            code = run(settings, show, reread)
        except UnknownAuthorityError as error:
            if not sys.stdin.isatty():
                raise
            confirm(error.prompt, assume_yes=False)
            flags["fingerprint"] = error.fingerprint  # for SIGHUP, too
            settings = replace(settings, fingerprint=error.fingerprint)
        except MergeError as error:
            if not sys.stdin.isatty():
                raise
            confirm("\n".join((*error.lines, "Merge the two clusters?")), assume_yes=False)
            settings = replace(settings, merge=True)
        except RetryableStartupError as error:
            # Machines and volumes start in any order, and a service manager soon stops retrying.
            if not is_service():
                raise
            log.get_logger(__name__).warning("retrying", reason=error.message)
            asyncio.run(asyncio.sleep(_RETRY_DELAY_S))
        else:
            raise typer.Exit(code)


def warn_if_in_synced_folder(data: Path) -> Iterator[str]:
    """Yield a warning if the data folder is inside one of this user's synced folders."""
    from aeorsync.config.xdg import app_directory  # noqa: PLC0415
    from aeorsync.device.service.mounts import folders_and_mounts  # noqa: PLC0415

    with suppress(StartupError, OSError):  # a service has no home
        known = folders_and_mounts(app_directory("XDG_STATE_HOME"), data.absolute())
        folders = sorted((status.local for _, status in known), reverse=True)  # innermost first
        for location in dict.fromkeys((data.absolute(), data.resolve())):
            for folder in filter(location.is_relative_to, folders):
                yield (
                    f"the data folder {location} is inside the synced folder {folder}. It is "
                    "excluded from syncing, but a copy of that folder would include this "
                    "node's keys. Use -D to choose a location outside the synced folder"
                )
                return
