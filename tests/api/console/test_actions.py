"""The node tells the console which changes it would accept."""

import pytest

from aeorsync.core.auth.api_keys import KeyRule
from tests.support.api.nodes import NodeClient
from tests.support.seeded import seeded_uuid

RULES = (
    KeyRule("/guest/mine/**", "crudl---"),
    KeyRule("/guest/**", "-r--l---"),
    KeyRule("/scans/*.pdf", "cr--l---"),
    KeyRule("**", "--------"),
)


@pytest.mark.parametrize(
    ("folder", "name", "may_add", "may_change_contents"),
    [
        ("/", "a", False, True),
        ("/guest", "a", False, True),
        ("/guest/mine", "a", True, True),
        ("/guest/other", "a", False, False),
        ("/scans", "a.pdf", True, True),
        ("/secret", "a", False, False),
    ],
)
def test_files_can_be_added_exactly_where_the_node_says_so(
    call: NodeClient, folder: str, name: str, *, may_add: bool, may_change_contents: bool
) -> None:
    key, _ = call.here.make_key(user_id=seeded_uuid(), rules=RULES)
    allowed = call("GET", f"/console/actions?path={folder}", token=key).json()
    assert (allowed["may_add"], allowed["may_change_contents"]) == (may_add, may_change_contents)
    upload = call("PUT", f"/files{folder.rstrip('/')}/{name}", token=key, content=b"x")
    assert upload.is_success == may_add


def test_the_response_does_not_reveal_whether_a_path_exists(call: NodeClient) -> None:
    key, _ = call.here.make_key(user_id=seeded_uuid(), rules=RULES)
    before = call("GET", "/console/actions?path=/secret/a", token=key)
    assert call("PUT", "/files/secret/a", content=b"x").is_success
    after = call("GET", "/console/actions?path=/secret/a", token=key)
    assert (after.status_code, after.content) == (200, before.content)
