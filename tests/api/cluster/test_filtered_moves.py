"""A filtered peer learns no hidden name from the record of a move."""

import pytest

from tests.api.diff_readers import read_frames
from tests.support.api.nodes import NodeClient
from tests.support.api.peers import EDGE, OTHER, PeerClient
from tests.support.api.peers import call as call  # noqa: PLC0414  # a node with a filtered link
from tests.support.storage.repositories import put_many


@pytest.mark.parametrize("is_listing", [True, False])
@pytest.mark.parametrize(("node_id", "paths"), [(EDGE, None), (OTHER, ["/public/**"])])
def test_a_move_record_passes_a_filter_only_if_both_paths_do(
    call: NodeClient, node_id: int, paths: list[str] | None, *, is_listing: bool
) -> None:
    def pull(cursor: str | None) -> tuple[bytes, str]:
        body = {"cursor": cursor, "paths": paths, "knowledge": True}
        _, items, end = read_frames(
            PeerClient(call, node_id).post("/sync/diff", json=body).content
        )
        return b"".join(key + data for key, data in items), end.cursor

    put_many(call.repository, ["/public/a", "/public/old", "/private/layoffs"])
    cursor = None if is_listing else pull(None)[1]
    for path, to in (
        ("/public/a", "/private/merger"),
        ("/private/layoffs", "/public/b"),
        ("/public/old", "/public/new"),
    ):
        call.json("PATCH", f"/files{path}", json={"to": to})
    sent, _ = pull(cursor)
    assert [name for name in (b"merger", b"layoffs") if name in sent] == []
    assert b"public\0new\0moved.from" in sent
