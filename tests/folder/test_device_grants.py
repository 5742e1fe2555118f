"""Syncing with a device's key while its folders are granted and revoked."""

from contextlib import suppress

import pytest

from aeorsync.errors import AeorError
from tests.folder.scenarios import Person, are_equal
from tests.support.commands.machines import accept


@pytest.mark.parametrize("other", [None, "/elsewhere", "{remote}/inner"])
def test_a_revoked_folder_is_deleted_on_neither_side_and_resumes_when_granted_again(
    a: Person, b: Person, other: str | None
) -> None:
    a.create_files("x", "d/y", "inner/z", "gone")
    a.sync()
    device = accept(a.node, b.remote)
    b.token = device.key
    assert b.sync().failures == ()
    if other is not None:
        accept(a.node, other.format(remote=b.remote), device.key)
        assert b.sync().changes == 0
    before = b.texts
    a.root_request("DELETE", f"/devices/{device.key_id}", params={"folder": b.remote})
    assert a.sync().changes == 0
    a.delete("gone")
    a.create_files("secret")
    a.sync()
    for _ in range(2):
        with suppress(AeorError):
            assert b.sync().failures, "a folder without a grant must not be reported as in sync"
        assert b.texts == before
    assert a.sync().changes == 0
    b.write("x", "edited meanwhile")
    assert accept(a.node, b.remote, device.key).key == device.key
    assert b.sync().failures == a.sync().failures == ()
    assert are_equal(a, b)
    assert a.all_contents == ["d/y", "edited meanwhile", "inner/z", "secret"]
