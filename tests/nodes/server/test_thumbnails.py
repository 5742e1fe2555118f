"""A node makes thumbnails in another process, for those who may read the file."""

import io
import os
import signal
from pathlib import Path

import pytest
from PIL import Image

from tests.support.nodes.processes import NodeProcess, pair, wait_until
from tests.support.pictures import blank_png


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    with NodeProcess(tmp_path_factory.mktemp("thumbnails") / "data") as node:
        yield node


def photo(color):
    Image.new("RGB", (2000, 1500), color).save(encoded := io.BytesIO(), "JPEG")
    return encoded.getvalue()


def thumbnail(node, path, side=512, **options):
    return node.request("GET", f"/files{path}?thumbnail={side}", **options)


def size_of(response):
    return Image.open(io.BytesIO(response.raise_for_status().content)).size


def worker_ids(node):
    tasks = Path(f"/proc/{node.process.pid}/task").glob("*/children")
    children = [pid for task in tasks for pid in task.read_text().split()]
    return [
        int(pid) for pid in children if "thumbnails" in Path(f"/proc/{pid}/cmdline").read_text()
    ]


def test_a_thumbnail_has_the_requested_size_and_changes_with_its_file(node):
    node.put("/a.jpg", photo("red"))
    first = thumbnail(node, "/a.jpg")
    assert (size_of(first), size_of(thumbnail(node, "/a.jpg", 1920))) == ((512, 384), (1920, 1440))
    condition = {"if-none-match": first.headers["etag"]}
    assert thumbnail(node, "/a.jpg", headers=condition).status_code == 304
    node.put("/a.jpg", photo("blue"))
    assert thumbnail(node, "/a.jpg", headers=condition).content not in {b"", first.content}
    assert thumbnail(node, "/a.jpg", 100).status_code == 400


def test_a_cached_thumbnail_is_shown_only_to_those_who_may_read_the_file(node):
    node.put("/hidden/b.jpg", photo("green"))
    assert size_of(thumbnail(node, "/hidden/b.jpg"))
    key = node.post("/auth/keys", rules=[{"/hidden/**": "----l---"}])["key"]
    assert thumbnail(node, "/hidden/b.jpg", key=key).status_code == 404


def test_a_link_shows_thumbnails_unless_it_limits_downloads(node):
    node.put("/album/c.jpg", photo("gray"))
    links = [
        node.post("/auth/keys", public_link={"path": "/album", **limit})["url"].rpartition("/")[2]
        for limit in ({}, {"downloads": 1})
    ]
    free, limited = (node.request("GET", f"/s/{link}/c.jpg?thumbnail=512") for link in links)
    assert size_of(free) == (512, 384)
    assert limited.is_client_error


@pytest.mark.parametrize(
    "make",
    [lambda: b"text", lambda: b"", lambda: photo("red")[:900], lambda: blank_png(9000)],
    ids=["text", "empty", "truncated", "huge"],
)
def test_a_file_that_is_no_usable_image_gets_415(node, make):
    node.put("/d.jpg", content := make())
    assert thumbnail(node, "/d.jpg").status_code == 415
    assert node.read("/d.jpg") == content


def test_the_node_outlives_its_worker(node):
    node.put("/e.jpg", photo("yellow"))
    assert size_of(thumbnail(node, "/e.jpg"))
    [worker] = worker_ids(node)
    os.kill(worker, signal.SIGKILL)
    wait_until(lambda: "zombie" in Path(f"/proc/{worker}/status").read_text())
    assert size_of(thumbnail(node, "/e.jpg", 1920)) == (1920, 1440)


def test_a_purge_removes_the_thumbnails_from_every_node(tmp_path):
    with pair(tmp_path) as nodes:
        nodes[0].put("/secret.jpg", photo("black"))
        wait_until(lambda: all(thumbnail(node, "/secret.jpg").is_success for node in nodes))
        assert len(list(tmp_path.glob("*/thumbnails/*"))) == 2
        nodes[0].delete("/secret.jpg")
        nodes[0].post("/system/purges", path="/secret.jpg")
        wait_until(lambda: not list(tmp_path.glob("*/thumbnails/*")))


def test_thumbnails_can_be_turned_off(tmp_path):
    with NodeProcess(tmp_path / "data", "--thumbnails", "off") as node:
        node.put("/a.jpg", photo("red"))
        assert thumbnail(node, "/a.jpg").status_code == 415


def test_garbage_collection_removes_only_the_thumbnails_of_deleted_and_replaced_photos(node):
    made = []
    for color in ("pink", "navy", "teal"):
        node.put(f"/{color}.jpg", photo(color))
        made.append(thumbnail(node, f"/{color}.jpg").content)
    node.delete("/pink.jpg")
    node.put("/navy.jpg", b"replaced")
    node.collect_garbage()
    cached = [path.read_bytes() for path in node.data.glob("thumbnails/*")]
    assert [data in cached for data in made] == [False, False, True]
