"""A file that is too large is a problem of that file, and is found before it is read."""

import os
from unittest.mock import patch

import pytest

from aeorsync.device.folder.disk.file_content import FileChunker
from aeorsync.device.folder.model.events import ProblemReason
from aeorsync.device.folder.upload import push
from aeorsync.errors import TooLargeError
from aeorsync.wire import limits
from tests.folder.scenarios import Person, create_and_sync, paths_and_reasons
from tests.support.messages import assert_mentions

GIB = 1 << 30
REFUSED = ProblemReason.REFUSED


def grow(who: Person, path: str, size: int) -> None:
    """Make a sparse file, which cannot be read within the time of a test."""
    (who.path / path).touch()
    os.truncate(who.path / path, size)


def test_files_over_the_limit_are_not_read_and_other_files_sync(a: Person, b: Person) -> None:
    a.create_files("edited")
    a.sync()
    a.create_files("small")
    grow(a, "edited", 100 * GIB + 1)
    grow(a, "new", 300 * GIB)
    with patch.object(FileChunker, "chunks", side_effect=AssertionError):
        outcome = a.sync()
    assert paths_and_reasons(outcome.problems) == [("edited", REFUSED), ("new", REFUSED)]
    assert_mentions(outcome.problems[0].message, "100 GiB")
    b.sync()
    assert b.texts == {"edited": "edited", "small": "small"}
    a.delete("edited", "new")
    assert a.sync().problems == ()


async def test_put_refuses_a_file_over_the_limit_before_reading_it(a: Person) -> None:
    grow(a, "image", 100 * GIB + 1)
    async with a.client() as client:
        with pytest.raises(TooLargeError, match="100 GiB"):
            await client.put("/image", a.path / "image")


def test_a_file_with_too_many_chunks_is_a_problem_of_that_file(
    a: Person, b: Person, big: bytes, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(limits, "MAX_FILE_CHUNKS", 5)
    a.write("large", big)
    a.create_files("small")
    assert paths_and_reasons(a.sync().problems) == [("large", REFUSED)]
    b.sync()
    assert b.texts == {"small": "small"}


def test_files_with_many_chunks_do_not_share_a_commit(
    a: Person, big: bytes, monkeypatch: pytest.MonkeyPatch
) -> None:
    a.write("one", big)
    a.write("two", big[::-1])
    a.sync()
    monkeypatch.setattr(push, "MAX_CHUNKS_PER_COMMIT", 12)
    a.move("one", "three")
    a.move("two", "four")
    with patch.object(push, "build_request", wraps=push.build_request) as built:
        a.sync()
    assert [len(call.args[0].uploads) for call in built.call_args_list] == [1, 1]


@pytest.mark.parametrize("was_synced", ["no", "yes"])
def test_a_file_over_the_limit_is_not_read_to_compare_it_with_a_smaller_one_on_the_server(
    a: Person, b: Person, was_synced: str
) -> None:
    if was_synced == "yes":
        create_and_sync(a, b, "image")
    a.write("image", "the server's")
    a.create_files("small")
    a.sync()
    grow(b, "image", 101 * GIB)
    with patch.object(FileChunker, "chunks", side_effect=AssertionError):
        outcome = b.sync()
    assert paths_and_reasons(outcome.problems) == [("image", REFUSED)]
    assert ((b.path / "image").stat().st_size, b.read("small")) == (101 * GIB, "small")
    a.sync()
    assert a.read("image") == "the server's"
