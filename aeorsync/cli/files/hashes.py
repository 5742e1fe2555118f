"""``aeorsync hash``: the hashes of local files, to compare them with those on a server."""

from hashlib import file_digest
from pathlib import Path
from typing import Annotated, BinaryIO, Final

from aeorsync.cli.commands import Commands, argument
from aeorsync.cli.node_requests import JsonOption
from aeorsync.cli.output.text import print_json, print_lines
from aeorsync.cli.path_syntax import expand_local_paths
from aeorsync.config.values import CommandError, Exit
from aeorsync.core.hashing import hasher
from aeorsync.runtime.redact import escape_unprintable
from aeorsync.system import files

EPILOG: Final = """\
Examples:

aeorsync hash cat.jpg dog.jpg

aeorsync stat /photos/cat.jpg
"""

commands = Commands()


@commands.command("hash", epilog=EPILOG)
def hash_(
    paths: Annotated[list[Path], argument("FILE...", "Local files.")],
    *,
    as_json: JsonOption = False,
) -> None:
    """Show the BLAKE3 hash of local files.

    A file on a server has the same content if `stat` shows the same hash.
    """
    found = [
        {"file": str(file), "blake3": _hash_file_hex(file)} for file in expand_local_paths(*paths)
    ]
    if as_json:
        print_json({"items": found})
        return
    for one in found:
        print_lines(f"{one['blake3']}  {escape_unprintable(one['file'])}")


def _hash_file_hex(file: Path) -> str:
    """Return the hash of a file in hex.

    Raises:
        CommandError: The file does not exist, is a folder, or cannot be read.
    """
    try:
        with files.open_reader(file) as opened:
            return hash_open_file(opened).hex()
    except FileNotFoundError as error:
        raise CommandError(f"{file}: no such local file", Exit.NOT_FOUND) from error
    except OSError as error:
        raise CommandError(f"{file} cannot be read: {error.strerror}") from error


def hash_open_file(file: BinaryIO) -> bytes:
    """Return the content hash of an open file. Blocking."""
    digest: bytes = file_digest(file, hasher).digest()  # type: ignore[call-overload]  # it needs only `update`
    return digest
