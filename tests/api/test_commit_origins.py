"""A node accepts the origins in a commit only for moves that the client could have made."""

from typing import Any

import pytest

from tests.api.api_requests import put
from tests.support.api.nodes import NodeClient


def commit(call: NodeClient, *origins: dict[str, str], token: str | None = None) -> Any:
    body = {"files": [{"path": "/open/new"}], "origins": origins}
    return call("POST", "/blobs/commit", json=body, token=token)


@pytest.mark.parametrize("doubt", [None, "edited since", "no ETag", "read only"])
def test_a_move_counts_only_if_the_client_saw_the_source_and_may_move_it(
    call: NodeClient, doubt: str | None
) -> None:
    put(call, "/docs/old", b"1")
    base = "nonsense" if doubt == "no ETag" else call("HEAD", "/files/docs/old").headers["etag"]
    if doubt == "edited since":
        put(call, "/docs/old", b"2")
    flags = "-r--l---" if doubt == "read only" else "crudl---"
    key = call.here.key(("/docs/**", flags), ("/open/**", "crudl---"))
    origin = {"path": "/open/new", "source": "/docs/old", "base": base}
    assert commit(call, origin, token=key).status_code == 200
    assert ("earlier_paths" in call.json("GET", "/versions/history/open/new")) == (doubt is None)


def test_a_key_cannot_declare_a_directory_new_that_it_may_not_replace(call: NodeClient) -> None:
    put(call, "/docs/a")
    before = call.json("GET", "/versions/history/docs")["history"][0]["version"]
    key = call.here.key(("/docs/**", "cru-l---"), ("/open/**", "crudl---"))
    assert commit(call, {"path": "/docs"}, token=key).status_code == 200
    assert call.json("GET", "/versions/history/docs")["history"][0]["version"] == before


@pytest.mark.parametrize(
    "origins",
    [
        [{"path": "/"}],
        [{"path": "/open/new", "source": "/.aeordb-system/api-keys"}],
        [{"path": "/open/new", "source": "/open/new"}],
        [{"path": "/open/new"}, {"path": "/open/new"}],
        [{"path": "/open/new", "source": "/a"}, {"path": "/b", "source": "/a"}],
    ],
)
def test_a_commit_with_invalid_origins_changes_nothing(call: NodeClient, origins: Any) -> None:
    assert commit(call, *origins).status_code in {400, 404}
    assert call.status("GET", "/files/open/new") == 404
