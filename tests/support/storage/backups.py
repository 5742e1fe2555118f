"""Makes small data folders, backs them up, and reads the backups."""

from contextlib import closing
from pathlib import Path

from aeorsync.core.hashing import chunk_id
from aeorsync.core.paths import TreePath
from aeorsync.node.storage.backup.copying import copy_folder
from aeorsync.node.storage.backup.destination import Origin, mark_backup
from aeorsync.node.storage.content.files import FileReader
from aeorsync.node.storage.data_folder import DataFolder, open_repository
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.signing_key import load_or_create_key
from tests.support.storage.repositories import entry_at, files, memory_repository, pull, put


def opened(folder: Path) -> closing[Repository]:
    return closing(open_repository(DataFolder(folder), 7))


def write_files(folder: Path, contents: dict[str, bytes]) -> Path:
    """Write files to a stopped node, which is created if necessary."""
    folder.mkdir(exist_ok=True)
    with opened(folder) as repository:
        load_or_create_key(DataFolder(folder), repository)
        for path, content in contents.items():
            put(repository, path, content)
    return folder


def write_conflict(folder: Path, path: str, *, winner: bytes, loser: bytes) -> None:
    """Give a stopped node two concurrent versions of a new file."""
    with opened(folder) as node, closing(memory_repository(8)) as peer:
        put(peer, path, loser)  # its clock is in the past
        put(node, path, winner)
        pull(node, peer)


def read_files(folder: Path) -> dict[str, bytes]:
    with opened(folder) as repository:
        return files(repository)


def collect(repository: Repository, *contents: bytes) -> None:
    """Remove the chunks of small files and rewrite the packs, as garbage collection does."""
    repository.store.sweep((), [chunk_id(content) for content in contents], 1 << 62)
    repository.store.compact(0, lambda: True)


def leave_to_other_nodes(folder: Path, *paths: str) -> None:
    """Limit the copies of ``/films`` on a stopped node, and drop the content of some files."""
    with opened(folder) as node:
        node.policies.update(TreePath("/films"), {"copies": 1}).result()
        node.placement.record_complete(*node.placement.begin_scan())
        reader = FileReader(node.chunk_source)
        for path in paths:
            (version,) = entry_at(node, path).versions
            chunks = [name for _, name, _ in reader.references(version.content)]
            node.store.sweep((), chunks, 1 << 62)
        node.store.compact(0, lambda: True)


def back_up(source: Path, destination: Path) -> Origin:
    mark_backup(source, destination)
    return copy_folder(source, destination)


def ruin_page(folder: Path, text: bytes) -> None:
    """Overwrite each page of the database that contains a text, as a bad sector does."""
    path, size = folder / "meta.sqlite3", 8192
    content = path.read_bytes()
    assert text in content[size:]
    pages = [content[start : start + size] for start in range(size, len(content), size)]
    ruined = [bytes(size) if text in page else page for page in pages]
    path.write_bytes(content[:size] + b"".join(ruined))
