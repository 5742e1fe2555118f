"""``aeorsync key``, ``leave``, ``emergency-reset``: give a stopped node other keys, or a new id.

A node that joins a cluster gets its signing key automatically. ``aeorsync key`` is for keeping a
copy in a safe place, for nodes that cannot reach each other when they are set up, and for
replacing a key that was lost. The key is a secret: it is written to a file of mode 0600, or to
standard output if the user requests it, and appears in no log and no message. A *fingerprint*
identifies a key.
"""

import json
from pathlib import Path
from typing import Annotated, Final

import typer
from rich.text import Text

from aeorsync.cli.commands import Commands, argument, flag, option
from aeorsync.cli.node_requests import JsonOption, print_response
from aeorsync.cli.output.confirm import YesOption, confirm
from aeorsync.cli.setting_option import DataFolderOption, setting_option
from aeorsync.config.settings import load
from aeorsync.core.plurals import format_count
from aeorsync.runtime import command_lines

commands = Commands()
_OwnDataOption = Annotated[
    Path | None, option("-D --database FOLDER", "The data folder. (default: that of this server)")
]
_KeepOption = Annotated[
    list[str] | None, option("--keep NODE", "Another node that you still have. Repeatable.")
]
_LostOption = Annotated[
    list[str] | None, option("--lost NODE", "A node to remove permanently. Repeatable.")
]

_LEFT_CLUSTER_MESSAGE: Final = """\
{data} has left cluster {old}.
It is now the only node of cluster {new}, with {has}.
Start it without --join. To join a cluster as a new node and keep its files,
use --join URL --merge. Existing keys and users remain valid on this node.
To replace all root keys with a new one:
    aeorsync emergency-reset -D {quoted}
Folders synced with this node stop with an error. To continue syncing one:
    aeorsync sync forget FOLDER
The other nodes keep their data, but lack any changes that this node had not
sent. To stop them from waiting for this node:
    aeorsync cluster remove {node} --url URL
Skip this if another machine still runs as that node from a copy of this folder."""


def _find_own_data() -> Path:
    """Return the data folder of this server. Fails if it has none, so that none is created."""
    # Imported here: help and usage errors do not need the stores.
    from aeorsync.cli.admin.data_folders import find_data_folder  # noqa: PLC0415

    folder = find_data_folder(None)
    folder.check_initialized()
    return folder.path


@commands.group("key")
def key() -> None:
    """Replace, export or import the cluster's signing key."""


@key.command("rotate")
def rotate(
    *,
    data: _OwnDataOption = None,
    keep: _KeepOption = None,
    lost: _LostOption = None,
    wait: Annotated[int, option("--wait SECONDS", "How long to wait for the nodes.", min=0)] = 30,
    yes: YesOption = False,
    as_json: JsonOption = False,
) -> None:
    """Replace the signing key, root keys and links after a node or a backup was lost.

    Run it on a remaining server. The nodes keep serving, and one that is off gets the key when it
    starts. It asks about each other node that --keep and --lost do not name. The exit code is 31
    unless all remaining nodes have confirmed the new key.
    """
    # Imported here: help and usage errors do not need the stores.
    from aeorsync.cli.admin.rotate_key import RotateOptions, rotate_key  # noqa: PLC0415

    rotate_key(data or _find_own_data(), RotateOptions(keep or [], lost or [], wait, yes, as_json))


@key.command("export")
def export_key(
    *,
    data: _OwnDataOption = None,
    output: Annotated[
        str, option("-o --output FILE", "File to create, or - for standard output.")
    ],
    as_json: JsonOption = False,
) -> None:
    """Write the signing key to a new file that only you can read.

    The node may be running. Anyone who has the key can read and write everything in the cluster.
    After a rotation, the file also says what a node that imports it must revoke.
    """
    # Imported here: help and usage errors do not need it.
    from aeorsync.node.operations.key_file import export_key_file, write_key_file  # noqa: PLC0415
    from aeorsync.node.storage.data_folder import DataFolder  # noqa: PLC0415

    exported = export_key_file(DataFolder(data or _find_own_data()))
    key = exported.key
    if output == "-":
        text = (
            "warning: this is the cluster's signing key: whoever has it can read and write"
            " everything"
        )
        typer.secho(text, err=True, fg=typer.colors.YELLOW)
        print(exported.to_json() if as_json else exported.to_text())  # noqa: T201
        return
    target = Path(output)
    write_key_file(exported, target)
    result = {"written": str(target), "fingerprint": key.fingerprint}
    text = f"the signing key {key.fingerprint} is in {target}; keep it safe"
    typer.echo(json.dumps(result) if as_json else text)


@key.command("import")
def import_key(  # noqa: PLR0913  # one flag per setting
    *,
    source: Annotated[str, argument("FILE", "The exported file, or - for standard input.")],
    data: _OwnDataOption = None,
    auth: Annotated[
        str | None,
        option(
            "--auth file://PATH",
            "The identity file, if the node stores its keys in one. (AEORSYNC_AUTH)",
        ),
    ] = None,
    store: Annotated[str | None, setting_option("store")] = None,
    postgres: Annotated[str | None, setting_option("postgres")] = None,
    s3: Annotated[str | None, setting_option("s3")] = None,
    config: Annotated[str | None, setting_option("config")] = None,
    revoke: Annotated[
        bool,
        flag("--revoke", "A node or backup was lost: also revoke all root keys and links."),
    ] = False,
    keep: _KeepOption = None,
    lost: _LostOption = None,
    yes: YesOption = False,
    as_json: JsonOption = False,
) -> None:
    """Replace the signing key of a stopped node.

    A folder given with -D is created if it does not exist. Everything signed with the old key
    becomes invalid: tokens (log in again), ETags and bases (read the files again), and connections
    to nodes that still have the old key.

    A file that was exported after aeorsync key rotate also revokes what the rotation has revoked.
    With any other file, --revoke does that. --keep and --lost imply it.
    """
    given = {"store": store, "postgres": postgres, "s3": s3, "auth": auth, "config": config}
    settings = load({**given, "data": str(data or _find_own_data())})
    # Imported here: help and usage errors do not need the stores.
    from aeorsync.cli.admin import replace_key  # noqa: PLC0415

    must_revoke = bool(revoke or keep or lost)
    options = replace_key.ImportOptions(must_revoke, keep or [], lost or [], yes, as_json)
    replace_key.replace_key(settings, replace_key.read_key_file(source), options)


@commands.command("leave")
def leave(
    *,
    data: DataFolderOption,
    yes: YesOption = False,
    as_json: JsonOption = False,
) -> None:
    """Detach a stopped node from its cluster, keeping all of its data.

    The node gets a new signing key and forgets its peers. The other nodes keep their data. To copy
    this node's changes to them before shutting it down, use aeorsync cluster leave instead.
    """
    # Imported here: help and usage errors do not need it.
    from aeorsync.node.operations.identity import leave_cluster  # noqa: PLC0415
    from aeorsync.node.storage.data_folder import DataFolder  # noqa: PLC0415

    def ask(cluster: str, warnings: list[str]) -> None:
        if yes and warnings:
            typer.echo("\n".join(warnings), err=True)
        question = (
            f"Leave cluster {cluster} with {data}? It keeps its files, keys and users and runs "
            "standalone. Unsent and future changes will not sync in either direction."
        )
        confirm("\n".join((*warnings, question)), assume_yes=yes)

    old, new, node, new_node, contents, had_key = leave_cluster(DataFolder(data), ask)
    result = {"left": old, "cluster": new, "node_id": str(node), "new_node_id": str(new_node)}
    quoted = command_lines.quote(str(data))
    text = _LEFT_CLUSTER_MESSAGE.format(
        data=data, quoted=quoted, old=old, new=new, has=contents or "no files", node=node
    )
    if not had_key:
        text += (
            "\nIf it has an identity file, start it without --auth: that key is the old cluster's."
        )
    typer.echo(json.dumps(result) if as_json else text)


@commands.command("emergency-reset")
def emergency_reset(
    *,
    data: DataFolderOption,
    yes: Annotated[bool, flag("-y --yes --force", "Do not ask for confirmation.")] = False,
    as_json: JsonOption = False,
) -> None:
    """Revoke all root keys of a stopped node and create a new one.

    The new key is shown once. After the node restarts, every node in its cluster rejects the old
    keys and their tokens. If the data folder has a root.key file, the new key is also written
    there.
    """
    # Imported here: help and usage errors do not need it.
    from aeorsync.node.operations import identity  # noqa: PLC0415
    from aeorsync.node.storage.data_folder import DataFolder  # noqa: PLC0415

    folder = DataFolder(data)
    question = (
        f"Revoke all root keys and administrators of {data}, here and on every node of its "
        "cluster?"
    )
    text, revoked = identity.reset_root_keys(folder, lambda: confirm(question, assume_yes=yes))
    keys = format_count(revoked, "root key was", "root keys were")
    lines = (
        Text(f"{keys} revoked. New root key, shown only this once. Keep it safe:"),
        Text(f"  {text}", "bold yellow"),
        Text("Start the node. The other nodes receive the change when they connect."),
    )
    print_response({"root_key": text, "revoked": revoked}, lambda _: lines, as_json=as_json)
    identity.replace_root_key_file(folder, text)
