"""The author of a version shows the key's current label, and keys are rarely reloaded."""

import msgspec
import pytest

from aeorsync.node.storage.access.accounts import Accounts
from tests.support.api.nodes import NodeClient
from tests.support.storage.repositories import entry_at


def test_the_keys_are_read_again_when_one_changes_and_not_for_each_login(
    call: NodeClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    node, reads = call.here.node, []
    read = Accounts.all
    monkeypatch.setattr(Accounts, "all", lambda self: reads.append(1) or read(self))

    def author() -> str | None:
        told = node.files.authors.author_of_version(entry_at(node.repository, "/a").versions[0])
        return None if told is None else told.label

    text, record = call.here.make_key(label="ada")
    call("PUT", "/files/a", content=b"a", token=text)
    assert author() == "ada"
    call("POST", "/auth/token", json={"api_key": text, "include_refresh": True}, token="")
    assert (author(), len(reads)) == ("ada", 1)
    node.accounts.update_key(
        record.key_id, lambda key: msgspec.structs.replace(key, label="eve")
    ).result()
    assert (author(), len(reads)) == ("eve", 2)
