"""``aeorsync leave``: makes a node leave its cluster and keep its data."""

import json
from typing import Final

import typer

from aeorsync.cli.commands import Commands
from aeorsync.cli.node_call import JsonOption
from aeorsync.cli.output.confirm import YesOption, confirm
from aeorsync.cli.setting_option import DataFolderOption

commands = Commands()

_TOLD: Final = """\
{data} has left cluster {old}.
It is cluster {new} now, alone, with {has}.
Start it without --join; or with --join URL --merge, to be in a cluster again with
its files, as a new node. Keys and users are valid here as before; to have a new
root key, and only that:
    aeorsync emergency-reset -D {data}
Folders that are synced with this node stop, and say so; to go on with it:
    aeorsync sync forget FOLDER
The others keep what they have. So that they do not wait for this node, tell one:
    aeorsync cluster remove {node} --url URL
unless another machine still runs as that node, from a copy of this folder."""


@commands.command("leave")
def leave(
    *,
    data: DataFolderOption,
    yes: YesOption = False,
    as_json: JsonOption = False,
) -> None:
    """Have a stopped node leave its cluster, and go on alone with all that it has.

    It gets a signing key of its own and forgets its links. The other nodes keep what
    they have. To bring to them what only this node has, before it is switched off:
    aeorsync cluster leave.
    """
    # Imported here: help and refusals need not wait for it.
    from aeorsync.cluster.members.join import contents_of_cluster  # noqa: PLC0415
    from aeorsync.cluster.members.leave import (  # noqa: PLC0415
        find_orphans,
        go_alone,
        told,
    )
    from aeorsync.errors import StartupError  # noqa: PLC0415
    from aeorsync.storage.data_folder import DataFolder, open_repository  # noqa: PLC0415
    from aeorsync.storage.identities import new_node_id  # noqa: PLC0415

    folder = DataFolder(data)
    folder.check_lived_in()
    repository = open_repository(folder, new_node_id())
    try:
        try:
            old = folder.kept_key().fingerprint
        except StartupError:
            old = "whose key is lost"
        node = repository.head.node
        lines = told(find_orphans(repository, node), f"node {node}")
        if yes and lines:
            typer.echo("\n".join(lines), err=True)
        question = (
            f"Leave cluster {old} with {data}? It keeps its files, keys and users, and goes on"
            " alone; what is written on either side from now on does not reach the other."
        )
        confirm("\n".join((*lines, question)), is_agreed=yes)
        new = go_alone(folder, repository).fingerprint
        has, now = contents_of_cluster(repository), repository.head.node
    finally:
        repository.close()
    facts = {"left": old, "cluster": new, "node_id": str(node), "new_node_id": str(now)}
    text = _TOLD.format(data=data, old=old, new=new, has=has, node=node)
    typer.echo(json.dumps(facts) if as_json else text)
