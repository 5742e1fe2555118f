"""Keys whose rules follow items, and the changes that tests make to those items."""

from typing import Any

from aeorsync.core.versions import decode_entry
from aeorsync.node.storage.commit.draft import Draft
from tests.support.api.nodes import NodeClient

NONE, READ, WRITE = "--------", "-r--l---", "crudl---"


class Holder:
    """A key with rules for whole subtrees, of which some follow their items."""

    def __init__(self, call: NodeClient, rules: dict[str, str], follow: list[str]) -> None:
        pairs = [{path + end: flags} for path, flags in rules.items() for end in ("", "/**")]
        made = call.json("POST", "/auth/keys", json={"rules": pairs, "follow": follow})
        self.call, self.id = call, made["key_id"]
        self.headers = {"authorization": f"Bearer {made['key']}"}

    def read(self, path: str, **params: Any) -> str | None:
        reply = self.call("GET", f"/files{path}", headers=self.headers, params=params)
        assert reply.status_code in {200, 404}
        return reply.text if reply.status_code == 200 else None


def put(call: NodeClient, *paths: str, text: str = "") -> None:
    for path in paths:
        call.json("PUT", f"/files{path}", content=text or path)


def move(call: NodeClient, path: str, to: str) -> None:
    call.json("PATCH", f"/files{path}", json={"to": to, "replace": True})


def delete(call: NodeClient, path: str) -> None:
    call.json("DELETE", f"/files{path}", params={"recursive": "true"})


def suspensions(call: NodeClient, **fields: Any) -> list[tuple[str, str]]:
    listed = call.json("GET", "/auth/suspensions", **fields)["suspensions"]
    return [(item["path"], item["reason"]) for item in listed]


def now(call: NodeClient) -> int:
    call.here.wait(2000)
    moment = call.repository.now_ms()
    call.here.wait(2000)
    return moment


def expire_tombstones(call: NodeClient) -> None:
    """Remove all tombstones, and with them the records of moves."""

    def operation(draft: Draft) -> None:
        for key, data in draft.view.tombstones(system=True):
            draft.remove_tombstone(key, decode_entry(data))

    call.repository.commit(operation).result()
