"""Tests that an object counts as lost only if the bucket itself reports it missing."""

from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from unittest.mock import patch

import pytest

from aeorsync.core.chunks import manifest
from aeorsync.core.times import DAY_MS
from aeorsync.errors import CorruptError, UnavailableError
from aeorsync.node.storage.changes.operations import FileState, put_file
from aeorsync.node.storage.maintenance import scrub_round
from aeorsync.node.storage.maintenance.scrub import scrub
from aeorsync.node.storage.maintenance.scrub_round import ScrubRound
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.shared.opening import open_store
from aeorsync.node.storage.store import checking
from aeorsync.runtime.clock import SystemClock
from aeorsync.runtime.shared_location import SharedStoreLocation
from tests.storage.shared.backends import SharedBackend
from tests.support.cluster.cycles import random_bytes
from tests.support.storage.buckets import S3Server
from tests.support.storage.repositories import commit_operation, get

pytestmark = pytest.mark.usefixtures("small_packs")
FILM = random_bytes(1_600_000)


class World:
    """A repository in a database and a bucket that may fail."""

    def __init__(self, place: SharedBackend, folder: Path) -> None:
        self.place, self.bucket = place, place.enter_context(S3Server(folder / "bucket"))

    def start(self) -> Repository:
        """Start another process."""
        endpoint, _, name = self.bucket.url.rpartition("/")
        where = SharedStoreLocation(self.place.conninfo, endpoint, name, keys=("id", "secret"))
        return self.place.enter_context(
            closing(Repository(open_store(where, None), SystemClock()))
        )

    def lose(self, prefix: str = "packs") -> None:
        """Delete objects directly from the bucket."""
        for key in self.bucket.keys(prefix):
            self.bucket.file_of(key).unlink()

    @contextmanager
    def another_bucket(self) -> Iterator[None]:
        """Temporarily replace the bucket with an empty one of the same name."""
        kept = {key: self.bucket.file_of(key).read_bytes() for key in self.bucket.keys("")}
        self.lose("")
        yield
        self.lose("")
        for key, body in kept.items():
            self.bucket.file_of(key).write_bytes(body)


@pytest.fixture
def world(tmp_path: Path, place: SharedBackend) -> World:
    return World(place, tmp_path)


@patch.object(manifest, "MAX_INLINE_REFS", 2)  # the list of its chunks is a chunk, too
def upload_film(repository: Repository, body: bytes = FILM) -> None:
    """Upload and commit ``/film`` as the API does."""
    upload = repository.begin_upload()
    for at in range(0, len(body), 1 << 18):
        upload.feed(body[at : at + (1 << 18)])
    commit_operation(repository, put_file, "/film", FileState(upload.finish(), "video/mp4"))


def read_film(repository: Repository) -> bytes:
    return get(repository, "/film")


def test_proxy_404_or_a_wrong_bucket_does_not_mark_chunks_as_lost(
    world: World,
) -> None:
    upload_film(world.start())
    repository = world.start()
    world.bucket.fault = "hides"
    with pytest.raises(UnavailableError, match="responded instead of the bucket"):
        read_film(repository)
    world.bucket.fault = "none"
    with world.another_bucket(), pytest.raises(UnavailableError, match="may be the wrong bucket"):
        read_film(repository)
    assert (read_film(repository), repository.lost_chunks.list_to_fetch(9)) == (FILM, [])


def test_upload_during_a_bucket_swap_is_readable_afterwards(
    world: World,
) -> None:
    upload_film(world.start(), b"small")
    repository = world.start()
    with world.another_bucket():
        upload_film(repository)
        assert read_film(repository) == FILM
    assert read_film(world.start()) == FILM


@pytest.mark.parametrize("was_read", [False, True])
def test_what_is_sent_again_after_its_objects_were_lost_can_be_read(
    world: World, *, was_read: bool
) -> None:
    upload_film(world.start())
    repository = world.start()
    world.lose()
    if was_read:
        with pytest.raises(CorruptError):
            read_film(repository)
    upload_film(repository)
    assert read_film(world.start()) == FILM


def test_a_small_file_that_is_sent_again_can_be_read(world: World) -> None:
    first = world.start()
    upload_film(first, FILM[:5000])
    first.store.compact(0.2, lambda: True)
    assert world.bucket.keys("packs")
    world.lose()
    repository = world.start()
    upload_film(repository, FILM[:5000])
    assert read_film(world.start()) == FILM[:5000]


def test_every_scrub_reports_the_files_with_lost_objects(world: World) -> None:
    repository = world.start()
    upload_film(repository)
    assert scrub(repository).files == {}
    world.lose()
    for _ in range(2):
        found = scrub(repository)
        assert list(found.files) == ["/film"]
        assert found.files["/film"] <= set(found.damaged_chunks)
    upload_film(repository)
    assert scrub(repository).files == {}


def test_another_process_continues_the_monthly_read_and_finds_lost_objects(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(checking, "_CHUNKS_PER_BATCH", 1)
    monkeypatch.setattr(scrub_round, "_SAVE_INTERVAL_S", 0)
    first, second = world.start(), world.start()
    upload_film(first)
    total = first.sizes().chunks
    next(ScrubRound(first.store, SystemClock(), DAY_MS).read_portion())
    world.lose()
    steps = list(ScrubRound(second.store, SystemClock(), DAY_MS).read_portion())
    assert len(steps) == total - 1
    assert set(first.lost_chunks.list_to_fetch(total)) == set().union(*steps) != set()
