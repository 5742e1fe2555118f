"""rclone deletes the path of a failed upload, which must not cost the earlier file."""

import asyncio
from collections.abc import AsyncIterator

import pytest

from aeorsync.node.api.dav import failed_uploads, unfinished_uploads
from tests.api.api_requests import put
from tests.support.api.dav import LOCK_BODY, Dav
from tests.support.api.nodes import NodeClient

RCLONE = "rclone/v1.73.3"
LARGE = b"x" * 100_000


@pytest.fixture(autouse=True)
def earlier_file(call: NodeClient) -> None:
    put(call, "/d/a", b"earlier")


def fail_upload(dav: Dav, path: str = "/d/a", agent: str = RCLONE) -> None:
    assert dav("PUT", path, b"new", agent=agent, oc_checksum="MD5:00").status_code == 400


def assert_only_the_second_deletion_works(call: NodeClient, dav: Dav) -> None:
    cleanup = dav("DELETE", "/d/a", agent=RCLONE)
    assert (cleanup.status_code, call.read("/d/a")) == (403, b"earlier")
    assert "nothing was deleted" in cleanup.text
    assert (dav("DELETE", "/d/a", agent=RCLONE).status_code, call.read("/d/a")) == (204, None)


@pytest.mark.parametrize(
    ("fields", "status"),
    [
        ({"oc_checksum": "MD5:00"}, 400),
        ({"if_none_match": "*"}, 412),
        ({"content_length": 10**15}, 413),
        ({"content_length": 10**6}, 400),
        ({"x_aeorsync_pin": "1"}, 421),  # refused before it is routed
    ],
)
def test_a_refused_update_leaves_the_earlier_file(
    call: NodeClient, dav: Dav, fields: dict[str, object], status: int
) -> None:
    refusal = dav("PUT", "/d/a", LARGE, agent=RCLONE, **fields)
    assert refusal.status_code == status
    assert_only_the_second_deletion_works(call, dav)


def test_a_full_disk_keeps_the_earlier_file_and_still_lets_the_user_make_room(
    call: NodeClient, dav: Dav, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(call.repository.store.disk_space, "available_bytes", lambda: 0)
    for _ in range(2):  # rclone retries
        assert dav("PUT", "/d/a", LARGE, agent=RCLONE).status_code == 507
        assert dav("DELETE", "/d/a", agent=RCLONE).status_code == 403
    assert dav("PUT", "/d/a", LARGE, agent=RCLONE).status_code == 507
    assert_only_the_second_deletion_works(call, dav)


def test_a_cleanup_that_is_repeated_until_a_lock_ends_is_refused(
    call: NodeClient, dav: Dav
) -> None:
    token = dav("LOCK", "/d/a", LOCK_BODY).headers["lock-token"]
    assert dav("PUT", "/d/a", b"new", agent=RCLONE).status_code == 423
    assert dav("DELETE", "/d/a", agent=RCLONE).status_code == 423
    dav("UNLOCK", "/d/a", lock_token=token)
    assert_only_the_second_deletion_works(call, dav)


def test_an_upload_whose_cut_the_node_has_not_noticed_leaves_the_earlier_file(
    call: NodeClient, dav: Dav
) -> None:
    is_stalled, is_cut = asyncio.Event(), asyncio.Event()

    async def body() -> AsyncIterator[bytes]:
        yield b"half"
        is_stalled.set()
        await is_cut.wait()

    async def begin() -> asyncio.Task[object]:
        headers = {"user-agent": RCLONE, "content-length": "8"}
        task = asyncio.create_task(call.client.put("/dav/d/a", content=body(), headers=headers))
        await is_stalled.wait()
        return task

    upload = call.run(begin())
    assert dav("DELETE", "/d/a", agent=RCLONE).status_code == 403
    is_cut.set()
    call.run(asyncio.wait([upload]))
    assert call.read("/d/a") == b"earlier"
    assert dav("DELETE", "/d/a", agent=RCLONE).status_code == 204


def test_an_upload_over_a_folder_does_not_delete_the_folder(call: NodeClient, dav: Dav) -> None:
    assert dav("PUT", "/d", b"new", agent=RCLONE).status_code == 405
    assert (dav("DELETE", "/d", agent=RCLONE).status_code, call.read("/d/a")) == (403, b"earlier")


def test_the_cleanup_of_a_new_file_finds_nothing(dav: Dav) -> None:
    fail_upload(dav, "/d/new")
    assert dav("DELETE", "/d/new", agent=RCLONE).status_code == 404


@pytest.mark.parametrize(
    ("path", "uploader", "deleter"),
    [("/d/b", RCLONE, RCLONE), ("/d/a", RCLONE, "Finder"), ("/d/a", "Finder", "Finder")],
)
def test_other_paths_and_programs_delete_at_once(
    call: NodeClient, dav: Dav, path: str, uploader: str, deleter: str
) -> None:
    fail_upload(dav, path, uploader)
    assert (dav("DELETE", "/d/a", agent=deleter).status_code, call.read("/d/a")) == (204, None)


@pytest.mark.parametrize(("has_arrived", "status"), [(True, 204), (False, 403)])
def test_a_successful_retry_can_be_deleted_at_once_unless_its_response_was_lost(
    dav: Dav, monkeypatch: pytest.MonkeyPatch, *, has_arrived: bool, status: int
) -> None:
    monkeypatch.setattr(failed_uploads, "CLEANUP_DELAY_S", 0)
    fail_upload(dav)
    assert dav("PUT", "/d/a", b"new", agent=RCLONE).status_code == 204
    if has_arrived:
        dav("PROPFIND", "/d/a", agent=RCLONE, depth=0)
    assert dav("DELETE", "/d/a", agent=RCLONE).status_code == status


def test_a_much_later_deletion_is_no_cleanup(dav: Dav, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(failed_uploads, "CLEANUP_WINDOW_S", 0)
    monkeypatch.setattr(unfinished_uploads, "MAX_UPLOAD_MS", 0)
    fail_upload(dav)
    assert dav("DELETE", "/d/a", agent=RCLONE).status_code == 204
