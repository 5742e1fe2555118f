"""Nothing is deleted or moved through a symlink, and every walk ends."""

import pytest

from tests.api.api_requests import put_files, put_symlink
from tests.support.api.dav import Dav, properties_by_path
from tests.support.api.nodes import NodeClient


@pytest.mark.parametrize(
    ("method", "path", "to"),
    [
        ("DELETE", "/project/link/a", None),
        ("DELETE", "/project/link/sub", None),
        ("DELETE", "/project/link/sub/b", None),
        ("MOVE", "/project/link/a", "/taken"),
        ("MOVE", "/project/link/a", "/project/link/renamed"),
        ("MOVE", "/project/notes", "/project/link/a"),
        ("COPY", "/project/notes", "/project/link/sub"),
    ],
)
def test_nothing_is_deleted_or_moved_through_a_symlink(
    call: NodeClient, dav: Dav, method: str, path: str, to: str | None
) -> None:
    put_files(call, "/photos/a", "/photos/sub/b", "/project/notes")
    put_symlink(call, "/project/link", "../photos")
    root = call.repository.head.root
    reply = dav(method, path, **({"destination": to} if to else {}))
    assert (reply.status_code, call.repository.head.root) == (403, root)
    assert "/project/link is a symlink" in reply.text
    assert "real path, /photos/" in reply.text


@pytest.mark.parametrize("path", ["/project", "/project/link", "/project/link/"])
def test_deleting_a_symlink_or_its_folder_leaves_the_target(
    call: NodeClient, dav: Dav, path: str
) -> None:
    put_files(call, "/photos/a")
    put_symlink(call, "/project/link", "../photos")
    assert dav("DELETE", path).status_code == 204
    assert (call.read("/photos/a"), call.status("GET", "/links/project/link")) == (
        b"/photos/a",
        404,
    )


def test_files_are_read_and_written_through_a_symlink(call: NodeClient, dav: Dav) -> None:
    put_files(call, "/photos/a", "/b")
    put_symlink(call, "/link", "photos")
    assert dav("PUT", "/link/a", b"new").status_code == 204
    assert dav("COPY", "/b", destination="/link/b").status_code == 201
    assert dav("COPY", "/link/a", destination="/c").status_code == 201
    assert [call.read(path) for path in ("/photos/a", "/photos/b", "/c")] == [
        b"new",
        b"/b",
        b"new",
    ]


@pytest.mark.parametrize(
    ("links", "beyond"),
    [
        ({"/a/self": ".", "/a/up": "..", "/a/root": "/"}, set()),
        ({"/a/l": "../b", "/b/l": "../a"}, {"/a/l/", "/a/l/y", "/b/l/", "/b/l/x"}),
        ({"/a/first": "second", "/a/second": "../a"}, set()),
    ],
)
def test_a_walk_ends_whatever_the_symlinks(
    call: NodeClient, dav: Dav, links: dict[str, str], beyond: set[str]
) -> None:
    put_files(call, "/a/x", "/b/y")
    for path, target in links.items():
        put_symlink(call, path, target)
    folders, found = ["/"], set[str]()
    while folders and len(found) < 50:
        _, *names = (
            one[4:] for one in properties_by_path(dav("PROPFIND", folders.pop(), depth=1))
        )
        found.update(names)
        folders += [name for name in names if name.endswith("/")]
    assert found == {"/a/", "/a/x", "/b/", "/b/y", *beyond}
