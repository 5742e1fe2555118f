"""Runs ``move --to shared`` and ``move --to folder``, and prints the result."""

from rich.text import Text

from aeorsync.cli.admin.data_folders import terminal_reporter
from aeorsync.cli.output.text import print_json, print_lines
from aeorsync.cli.printing import print_text
from aeorsync.config.settings import Settings
from aeorsync.node.operations.store_move import move_to_data_folder, move_to_shared_storage
from aeorsync.runtime import command_lines, log


def move_to_shared(settings: Settings, *, as_json: bool) -> None:
    """Move a node to a shared store. A new root key is shown even if the move fails."""
    log.set_up("pretty")  # else warnings of the stores would go to standard output
    file = settings.identity_file
    root_key: str | None = None

    def print_root_key() -> None:
        title = f"Root key of {file}, shown only this once. Keep it safe:"
        print_lines(Text(title), Text(f"  {root_key}", "bold yellow"), err=as_json)

    def receive_root_key(text: str) -> None:
        nonlocal root_key
        root_key = text
        if not as_json:
            print_root_key()

    try:
        moved = move_to_shared_storage(
            settings, terminal_reporter(as_json=as_json), receive_root_key
        )
    except BaseException:
        if as_json and root_key is not None:
            print_root_key()
        raise
    if as_json:
        print_json({"from": moved.folder, "to": moved.shared, "root_key": root_key})
        return
    print_text(f"The data of {settings.data} is in {moved.shared} now.")
    print_text(f"Copy {file} to each machine, and start there, with a new folder:")
    words = ("--postgres", moved.postgres, "--s3", moved.bucket_url, "--auth", f"file://{file}")
    print_text(f"  aeorsync start --store shared {command_lines.join(words)} -D FOLDER")
    print_text(f"{settings.data} can no longer be used to start a node. You can remove it.")


def move_to_folder(settings: Settings, *, as_json: bool) -> None:
    """Move a node from a shared store to a new folder."""
    log.set_up("pretty")
    moved = move_to_data_folder(settings, terminal_reporter(as_json=as_json))
    if as_json:
        print_json({"from": moved.shared, "to": moved.folder})
        return
    file = settings.identity_file
    print_text(f"The data is in {settings.data} now. Start the node:")
    print_text(f"  aeorsync start -D {command_lines.quote(str(settings.data))}")
    print_text(
        f"The root key in {file} is valid only with --auth file://{file}. Other keys remain valid."
    )
    print_text(f"You can remove this node's tables, and its objects in {moved.bucket_url}.")
