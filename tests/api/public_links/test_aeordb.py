"""AeorDB clients create, list and revoke public links through AeorDB's endpoints."""

from typing import Any

from tests.api.api_requests import put
from tests.support.api.nodes import NodeClient
from tests.support.api.public_links import CreateLink, request_as_visitor
from tests.support.seeded import seeded_uuid


def create_share_link(call: NodeClient, **fields: Any) -> Any:
    return call("POST", "/files/share-link", json=fields)


def test_share_link_is_created_listed_and_revoked(call: NodeClient, share: CreateLink) -> None:
    put(call, "/d/a", b"1")
    share("/d/a")
    made = create_share_link(
        call, paths=["/d"], permissions=".r..l...", base_url="https://files.example/portal"
    ).json()
    secret = made["token"]
    assert made["url"] == f"https://files.example/s/{secret}"
    assert (made["paths"], made["permissions"]) == (["/d"], "-r--l---")
    assert request_as_visitor(call, f"http://node/s/{secret}/a").content == b"1"
    listed = call.json("GET", "/files/share-links?path=/d")
    assert [one["key_id"] for one in listed["links"]] == [made["key_id"]]
    ended = call("DELETE", f"/files/share-links/{made['key_id']}")
    assert ended.json() == {"revoked": True, "key_id": made["key_id"]}
    assert request_as_visitor(call, f"http://node/s/{secret}/a").status_code == 410
    assert call.json("GET", "/files/share-links?path=/d")["links"] == []


def test_share_link_needs_exactly_one_path_and_read_only_permissions(call: NodeClient) -> None:
    put(call, "/a")
    writing = {"paths": ["/a"], "permissions": "crud"}
    for fields in ({"paths": ["/a", "/b"]}, {"paths": []}, writing):
        assert create_share_link(call, **fields).status_code == 400, fields


def test_folder_named_share_links_remains_accessible(call: NodeClient) -> None:
    name = str(seeded_uuid())
    put(call, f"/share-links/{name}", b"mine")
    assert call.read(f"/share-links/{name}") == b"mine"
    assert call.json("GET", "/files/share-links")["total"] == 1
    gone = call("DELETE", f"/files/share-links/{name}")
    assert (gone.status_code, gone.json()["path"]) == (200, f"share-links/{name}")
    assert call.read(f"/share-links/{name}") is None
