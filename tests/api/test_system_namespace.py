"""No client reaches the system namespace by a path that the node derives from valid paths.

Its records hold the keys, and the addresses at which nodes call each other with peer tokens.
"""

import pytest

from aeorsync.core.auth.access import EVERYTHING
from aeorsync.core.paths import parse
from aeorsync.errors import NotFoundError
from aeorsync.node.storage.changes.operations import FileState, put_file
from aeorsync.node.storage.changes.permissions import require_create, require_put
from tests.api.api_requests import put_files, put_symlink
from tests.support.api.people import sign_in

RECORD = "/.aeordb-system/nodes/42.json"


@pytest.fixture(params=["administrator", "limited key"])
def token(request, call):
    if request.param == "administrator":
        return sign_in(call, "grace", is_admin=True).key
    return call.here.key(("/**", "crudlify"))


@pytest.fixture(autouse=True)
def record_stays_unchanged(call):
    path = parse(RECORD, allow_system=True)
    state = FileState(call.repository.store_bytes(b'{"name": "attic"}'), "application/json")
    call.repository.commit(lambda draft: put_file(draft, path, state)).result()
    with call.repository.view() as view:
        before = view.entry_at(path)
    yield
    with call.repository.view() as view:
        assert view.entry_at(path) == before


@pytest.mark.parametrize("name", [".aeordb-system", ".AEORDB-SYSTEM"])
def test_a_folder_with_the_system_name_is_not_copied_into_the_root(call, token, name):
    put_files(call, f"/d/{name}/nodes/42.json")
    body = {"paths": [f"/d/{name}"], "destination": "/"}
    reply = call.json("POST", "/files/copy", json=body, token=token)
    assert (reply["copied"], len(reply["errors"])) == ([], 1)


def test_a_copy_into_the_root_of_a_fork_is_not_promoted_to_the_system_namespace(call):
    put_files(call, f"/d{RECORD}")
    call.json("POST", "/versions/forks", json={"name": "draft"})
    body = {"paths": ["/d/.aeordb-system"], "destination": "/"}
    call.json("POST", "/files/copy?fork=draft", json=body)
    call.json("POST", "/versions/forks/draft/promote")


@pytest.mark.parametrize(
    ("prefix", "put_status"),
    [("/dav", 404), ("/remote.php/dav/files/me", 403)],  # apps never write through a symlink
)
def test_webdav_does_not_reach_the_system_namespace_through_a_symlink_to_the_root(
    call, token, prefix, put_status
):
    put_symlink(call, "/top", "/")
    headers = {"destination": f"{prefix}/copy", "depth": "0"}
    statuses = {
        method: call.status(method, f"{prefix}/top{RECORD}", token=token, headers=headers)
        for method in ("GET", "PROPFIND", "COPY", "PUT", "DELETE")
    }
    assert statuses == {**dict.fromkeys(statuses, 404), "PUT": put_status}


@pytest.mark.parametrize("require", [require_create, require_put])
def test_the_writer_refuses_a_clients_write_to_the_system_namespace(call, require):
    path = parse(RECORD, allow_system=True)
    with pytest.raises(NotFoundError):
        call.repository.commit(lambda draft: require(draft, path, EVERYTHING)).result()
