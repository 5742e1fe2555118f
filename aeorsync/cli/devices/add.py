"""``aeorsync add``: keeps a folder of this computer in sync with one on the server."""

import sys
from contextlib import aclosing
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Final

import typer
from rich.text import Text

from aeorsync.cli.commands import Commands, flag
from aeorsync.cli.devices.accept import NoServiceOption, enable_desktop, has_user_files
from aeorsync.cli.file_client import ServerPath, is_folder, parse_server_path, run_with_client
from aeorsync.cli.output.confirm import ask_yes_no
from aeorsync.cli.output.text import print_json, print_lines
from aeorsync.cli.people.requests import OlderNodeError, fetch_person
from aeorsync.cli.people.shares import list_shares
from aeorsync.cli.private.opening import require_unencrypted_path
from aeorsync.cli.server_options import RequestOptions
from aeorsync.config.folders import RemoteLocation, parse_local
from aeorsync.config.settings import Exit, TargetNode
from aeorsync.config.values import CommandError, RawValue
from aeorsync.core.paths import ROOT, TreePath, is_inside, parse
from aeorsync.errors import BadRequestError, DeniedError, NotFoundError, ReadOnlyError
from aeorsync.runtime.redact import escape_unprintable

if TYPE_CHECKING:
    from aeorsync.cli.devices.folder_setup import SetupResult
    from aeorsync.client.base import BaseClient
    from aeorsync.runtime.system.interface.services import ServiceManager

EPILOG: Final = """\
Examples:

aeorsync add ~/Documents

aeorsync add ~/photos /Ada/photos

To see what others have shared with you, use aeorsync share --list.
"""

commands = Commands()


@commands.command("add", epilog=EPILOG)
def add(
    folder: Annotated[str, typer.Argument(metavar="FOLDER", help="The folder on this computer.")],
    path: Annotated[
        str | None,
        typer.Argument(
            metavar="PATH",
            help="The folder on the server. (default: one of the same name in your own folder)",
        ),
    ] = None,
    *,
    no_service: NoServiceOption = False,
    yes: Annotated[
        bool, flag("-y --yes", "Merge the folders even if both contain files.")
    ] = False,
    caller: RequestOptions,
) -> None:
    """Keep a folder in sync.

    Whichever of the two folders is missing is created. The command installs a background service,
    and succeeds once that service has synced the folder.
    """
    from aeorsync.cli.devices.folder_setup import print_setup  # noqa: PLC0415  # loads HTTP
    from aeorsync.cli.devices.service import kind_of, warn_of_installation  # noqa: PLC0415

    warn_of_installation()
    local = parse_local(RawValue(folder, "FOLDER"))
    if path is None:
        target = ServerPath(caller.node, default_path(caller.node, local), is_folder=True)
    else:
        target = parse_server_path(path, caller)
    setup = add_folder(
        target.node,
        target.path,
        local,
        has_service=not no_service,
        may_merge=yes or not has_user_files(local),
        quiet=caller.as_json,
    )
    desktop_lines = [] if no_service else enable_desktop()
    if caller.as_json:
        result = {"stays": kind_of(setup.stays).value, "problems": setup.problems}
        print_json({"url": target.node.url, "path": target.path, "folder": str(local), **result})
        return
    print_lines(Text(escape_unprintable(f"{local} is {target.path} on the server.")))
    print_setup(setup, local)
    print_lines(*desktop_lines)


def default_path(node: TargetNode, local: Path) -> TreePath:
    """Return the path for a local folder: its name in the person's own folder, or at the top."""
    try:
        own = fetch_person(node)["folder"]
    except OlderNodeError:
        own = None
    try:
        return parse(
            own if own and own.rpartition("/")[2] == local.name else f"{own or ''}/{local.name}"
        )
    except BadRequestError as error:
        raise CommandError(f"{local}: {error.message}", Exit.USAGE) from error


def add_folder(
    node: TargetNode,
    path: TreePath,
    local: Path,
    *,
    has_service: bool,
    may_merge: bool,
    quiet: bool,
) -> "SetupResult":
    """Set up the sync of a local folder with a path, after asking before the two are merged."""
    from aeorsync.cli.devices.folder_setup import (  # noqa: PLC0415
        configured_folders,
        require_valid_location,
        set_up_folder,
    )

    reject_private_folder(node, path)
    for other in configured_folders():
        if other.remote == RemoteLocation(node.url, path) and other.local != local:
            text = (
                f"{path} on the node is already synced with {other.local}, and the two would "
                "be mixed"
            )
            raise CommandError(f"{text}; nothing was sent. Rename {local} first", Exit.USAGE)
    if not any(other.local == local for other in configured_folders()):
        require_valid_location(local)
        if path != ROOT and not run_with_client(node, lambda client: is_folder(client, path)):
            _create_remote_folder(node, path, local)
        elif not may_merge:
            _confirm_merge(node, path, local)
    may_write = _may_write(node, path)
    return set_up_folder(
        node, path, local, may_write=may_write, has_service=has_service, quiet=quiet
    )


def _may_write(node: TargetNode, path: TreePath) -> bool:
    """Whether a folder should sync both ways: unless it is shared with the person only to view."""
    shares = [share for share in list_shares(node) if is_inside(path, TreePath(share["path"]))]
    name = fetch_person(node)["name"] if shares else None
    return {share["role"] for share in shares if share["person"] == name} != {"view"}


def reject_private_folder(node: TargetNode, path: TreePath) -> None:
    """Reject a private folder, since an invitation's key would reach only its marker file."""
    reason = (
        "an invitation code cannot unlock it. For a passphrase and an API key: aeorsync "
        "private invite"
    )
    require_unencrypted_path(ServerPath(node, path, is_folder=False), reason)


def _create_remote_folder(node: TargetNode, path: TreePath, local: Path) -> None:
    """Create the folder on the node. This shows that the key may, before the folder is listed."""
    try:
        run_with_client(node, lambda client: client.mkdir(path))
    except CommandError as error:
        cause = error.__cause__
        if isinstance(cause, ReadOnlyError) or not isinstance(cause, NotFoundError | DeniedError):
            raise
        raise CommandError(
            f"this computer may not create {path} on the node, so {local} cannot be shared"
            f" from here; nothing was changed. Ask whoever invited you to create {path} and to"
            " invite this computer to it, or to add you as a person, with a folder of your own",
            Exit.NODE_REFUSED,
        ) from error


def _confirm_merge(node: TargetNode, path: TreePath, local: Path) -> None:
    """Ask before a local folder is merged into one of the node that is public or not empty."""
    from aeorsync.cli.admin.key_names import list_visible_keys  # noqa: PLC0415

    links = (
        key["public_link"] for key in list_visible_keys(node)["items"] if "public_link" in key
    )
    is_public = any(
        link["state"] == "open" and not link["hand_in"] and is_inside(path, TreePath(link["path"]))
        for link in links
    )
    if not is_public and run_with_client(node, lambda client: _is_empty(client, path)):
        return
    readers = "anyone with its public link" if is_public else f"everyone with access to {path}"
    text = escape_unprintable(
        f"{path} exists on the node already. {local} would be merged with it, and {readers}"
        " could read your files."
    )
    if not (sys.stdin.isatty() and ask_yes_no(f"{text} Merge them?")):
        advice = "To keep them apart, rename the folder here first. To merge them, add --yes"
        raise CommandError(f"{text} Nothing was sent. {advice}", Exit.USAGE)


async def _is_empty(client: "BaseClient", path: TreePath) -> bool:
    async with aclosing(client.list(path, after="")) as entries:
        return await anext(entries, None) is None


def warn_of_service_limits(local: Path, manager: "ServiceManager | None") -> None:
    """Say so if a folder will not stay in sync, or only for some time."""
    from aeorsync.cli.devices.folder_setup import describe_missing_service  # noqa: PLC0415
    from aeorsync.cli.devices.service import print_service_limits  # noqa: PLC0415

    if manager is None:
        print_lines(Text(describe_missing_service(local), "yellow"), err=True)
    print_service_limits(manager)
