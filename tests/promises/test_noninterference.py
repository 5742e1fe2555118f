"""A key with rules cannot distinguish two nodes that differ only in hidden files.

Both nodes get the same requests, including writes. Status, headers and body must be equal once
random values and counters are removed. The hidden files must not change. Hidden names contain a
word that must not appear in any response.

The rules also deny everything below a hidden path. If the key could write there, a hidden file in
the way would inevitably be revealed.
"""

import asyncio
import re
from collections.abc import Iterator
from contextlib import contextmanager
from io import BytesIO
from pathlib import Path
from zipfile import ZipFile

import httpx
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from aeorsync.core.auth.api_keys import KeyRule
from aeorsync.core.paths import parse
from aeorsync.core.versions import encode_entry
from tests.support.api.nodes import NodeClient, run_node_with_client
from tests.support.seeded import seeded_uuid
from tests.support.storage.repositories import memory_repository
from tests.support.timing.clock import FakeClock
from tools.length import TIMES

pytestmark = pytest.mark.usefixtures("one_thread")

WORD = "hush"
RULES = (
    KeyRule(f"/open/in/{WORD}{{,er}}{{,/**}}", "--------"),
    KeyRule(f"/open/{WORD}/**", "--------"),
    KeyRule(f"/open/{WORD}", "--------"),
    KeyRule("/open/keep/**", "-r--l---"),
    KeyRule("/open/**", "crudl---"),
    KeyRule("**", "--------"),
)
SHOWN = ("/open/a.txt", "/open/in/x", "/open/in/deep/y", "/open/keep/k", "/open/b")
HIDDEN = (f"/{WORD}/top", f"/open/in/{WORD}", f"/open/in/{WORD}er", f"/open/{WORD}/z", f"/{WORD}s")
PLACES = (
    "/open/a.txt",
    "/open/in",
    "/open/in/x",
    "/open/in/deep",
    "/open/in/new",
    "/open/keep",
    "/open/keep/k",
    "/open/link",
    "/open/far/off",
    "/open",
    "/",
    "/none",
    *HIDDEN,
    f"/{WORD}",
    f"/open/{WORD}",
)
FILES = [
    path for path in PLACES if path not in {"/open/in", "/open/in/deep", "/open/keep", "/open"}
]
# Values that vary between nodes and between requests: ids, ETags, tokens, root hashes and
# timestamps.
_NOISE = re.compile(
    rb'"(?:etag|root_hash|id|key_id|version|node_id|stamp|timestamp|mtime|mtime_ns|created|[a-z]+_at)":'
    rb'("(?:[^"\\]|\\.)*"|[0-9]+)'
    rb'|(?<="earliest":)[0-9]+'
    rb"|\?version=[0-9a-f]+-[0-9a-f]+"
    rb'|"snapshot":"[0-9a-f]{32}"'  # the random id, shown if the name is withheld
)
_VARYING = re.compile("x-request-id|etag|content-length|x-aeorsync-(version|mtime)|.*ated(-at)?")


class Pair:
    """Both nodes, and the same key on each."""

    def __init__(self, *nodes: NodeClient, clock: FakeClock) -> None:
        self.clock = clock  # dates the versions on both nodes
        self.nodes = nodes
        user = seeded_uuid()  # the history records the author
        self.keys = [node.here.make_key(user_id=user, rules=RULES)[0] for node in self.nodes]
        for node in self.nodes:
            for path in SHOWN:
                assert node("PUT", f"/files{path}", content=path.encode()).status_code == 201
            node("PUT", "/links/open/link", json={"target": f"in/{WORD}"})
            node("PUT", "/files/open/gone", content=b"gone")
            node("DELETE", "/files/open/gone")
        for path in HIDDEN:
            self.nodes[0]("PUT", f"/files{path}", content=WORD.encode())
        self.nodes[0]("PUT", f"/files/{WORD}/gone", content=b"gone")
        self.nodes[0]("DELETE", f"/files/{WORD}/gone")
        for node in self.nodes:
            node("POST", "/versions/snapshots", json={"name": "kept"})
            node("POST", "/versions/forks", json={"name": "apart"})
        self.before = self.hidden()

    def hidden(self) -> list[bytes | None]:
        """Return the stored entries of the hidden files."""
        with self.nodes[0].here.node.repository.view() as view:
            entries = [view.live_entry(parse(path)) for path in HIDDEN]
        return [None if entry is None else encode_entry(entry) for entry in entries]

    def ask(self, method: str, url: str, **fields: object) -> httpx.Response:
        """Send a request to both nodes, and assert that the responses are equal."""
        with_it, without = (
            node(method, url, token=key, **fields)
            for node, key in zip(self.nodes, self.keys, strict=True)
        )
        said = f"{method} {url} {fields}"
        assert with_it.status_code == without.status_code, said
        assert _plain(with_it) == _plain(without), said
        if WORD not in said:
            # A symlink may reveal a hidden path as its target, which is readable like any content.
            text = re.sub(rb'"target":"[^"]*"', b"", with_it.content)
            assert WORD.encode() not in text, said
        return with_it


def _plain(reply: httpx.Response) -> tuple[bytes, dict[str, str]]:
    fields = {name: text for name, text in reply.headers.items() if not _VARYING.fullmatch(name)}
    return _NOISE.sub(b"", reply.content), fields


@contextmanager
def paired(folder: Path) -> Iterator[Pair]:
    clock = FakeClock()
    with (
        asyncio.Runner() as runner,
        run_node_with_client(
            runner, folder / "with", repository=memory_repository(wall=clock)
        ) as with_it,
        run_node_with_client(
            runner, folder / "without", repository=memory_repository(wall=clock)
        ) as without,
    ):
        yield Pair(with_it, without, clock=clock)


@pytest.fixture
def pair(tmp_path: Path) -> Iterator[Pair]:
    with paired(tmp_path) as made:
        yield made


@pytest.fixture(scope="module")
def untouched(one_thread: None, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Pair]:  # noqa: ARG001
    """For tests that change nothing."""
    with paired(tmp_path_factory.mktemp("pair")) as made:
        yield made


QUERIES = (
    "",
    "?snapshot=kept",
    "?fork=apart",
    "?depth=-1",
    "?nofollow=true",
    "?glob=*",
    "?name=e",
)
READS = st.one_of(
    st.tuples(
        st.sampled_from(["GET", "HEAD"]),
        st.builds(
            "/files{}{}{}".format,
            st.sampled_from(PLACES),
            st.sampled_from(["", "/"]),
            st.sampled_from(QUERIES),
        ),
        st.none(),
    ),
    st.tuples(st.just("GET"), st.builds("/links{}".format, st.sampled_from(FILES)), st.none()),
    st.tuples(
        st.just("GET"),
        st.builds("/versions/history{}".format, st.sampled_from(PLACES)),
        st.none(),
    ),
    st.tuples(
        st.just("GET"),
        st.builds("/files/deleted?path={}".format, st.sampled_from(PLACES)),
        st.none(),
    ),
    st.tuples(
        st.just("GET"), st.builds("/sync/conflicts{}".format, st.sampled_from(PLACES)), st.none()
    ),
    st.sampled_from(
        [
            ("GET", "/sync/conflicts", None),
            ("GET", "/versions/snapshots", None),
            ("GET", "/versions/forks", None),
            ("POST", "/sync/diff", {}),
            ("POST", "/sync/diff", {"paths": ["/open/in/**"]}),
            ("POST", "/sync/diff", {"paths": ["**"], "include_system": True}),
        ]
    ),
    st.tuples(
        st.just("POST"),
        st.sampled_from(["/query", "/query?snapshot=kept", "/query?fork=apart"]),
        st.fixed_dictionaries(
            {
                "path": st.sampled_from(PLACES),
                "type": st.sampled_from([None, "file", "folder", "text/*"]),
                "sort": st.sampled_from(["name", "size", "mtime"]),
                "limit": st.integers(1, 4),
            }
        ),
    ),
    st.tuples(
        st.sampled_from(["POST"]),
        st.sampled_from(["/files/fetch"]),
        st.fixed_dictionaries(
            {
                "paths": st.lists(st.sampled_from(PLACES), min_size=1, max_size=3),
                "continue_on_error": st.booleans(),
            }
        ),
    ),
)
WRITES = st.one_of(
    st.tuples(
        st.just("PUT"), st.builds("/files{}".format, st.sampled_from(FILES)), st.just(b"mine")
    ),
    st.tuples(
        st.just("DELETE"),
        st.builds(
            "/files{}{}".format, st.sampled_from(PLACES), st.sampled_from(["", "?recursive=true"])
        ),
        st.none(),
    ),
    st.tuples(
        st.just("PATCH"),
        st.builds("/files{}".format, st.sampled_from(PLACES)),
        st.builds(lambda to: {"to": to}, st.sampled_from(PLACES)),
    ),
    st.tuples(
        st.just("POST"),
        st.just("/files/mkdir"),
        st.builds(lambda path: {"path": path}, st.sampled_from(PLACES)),
    ),
    st.tuples(
        st.just("POST"),
        st.just("/files/restore"),
        st.builds(lambda path: {"path": path}, st.sampled_from((*PLACES, "/open/gone"))),
    ),
    st.tuples(
        st.just("POST"),
        st.just("/files/copy"),
        st.builds(
            lambda path, folder: {"paths": [path], "destination": folder},
            st.sampled_from(PLACES),
            st.sampled_from(PLACES),
        ),
    ),
    st.tuples(
        st.just("PUT"),
        st.builds("/links{}".format, st.sampled_from(FILES)),
        st.builds(lambda target: {"target": target}, st.sampled_from(PLACES)),
    ),
)


@settings(max_examples=15 * TIMES)
@given(st.lists(st.one_of(READS, WRITES), min_size=5, max_size=25))
def test_hidden_files_affect_no_response_and_no_request_changes_them(
    tmp_path_factory: pytest.TempPathFactory, steps: list[tuple[str, str, object]]
) -> None:
    with paired(tmp_path_factory.mktemp("pair")) as pair:
        for method, url, body in steps:
            if isinstance(body, bytes):
                pair.ask(method, url, content=body)
            elif body is None:
                pair.ask(method, url)
            else:
                pair.ask(method, url, json=body)
            assert pair.hidden() == pair.before


QUESTIONS = (
    "/files{}",
    "/files{}?depth=-1",
    "/files{}?name=h&after=",
    "/files{}?snapshot=kept",
    "/files{}?fork=apart",
    "/links{}",
    "/versions/history{}",
    "/versions/timeline{}",
    "/versions/timeline{}?details=true",
    "/auth/access?path={}",
    "/files/deleted?path={}",
    "/files/deleted?path={}&grouped=true&stored_size=true",
    "/sync/conflicts{}",
)


def test_every_query_for_every_path_gets_the_same_response_from_both_nodes(pair: Pair) -> None:
    clash = {"X-AeorSync-Base": '""'}
    there = pair.nodes[0]
    assert there("PUT", f"/files/{WORD}/top", content=b"2", headers=clash).status_code == 201
    assert len(there("GET", "/sync/conflicts").json()["items"]) == 1
    pair.ask("GET", "/sync/conflicts")
    pair.ask("GET", "/files/deleted")
    for place in PLACES:
        for question in QUESTIONS:
            pair.ask("GET", question.format(place))
        pair.ask("POST", "/files/fetch", json={"paths": [place], "continue_on_error": True})


@pytest.mark.parametrize("check_content", [False, True])
def test_read_only_key_previews_a_restore_and_learns_nothing_hidden(
    pair: Pair, *, check_content: bool
) -> None:
    secrets = f"/open/new/{WORD}", f"/open/b/{WORD}", f"/open/in/{WORD}"
    rules = [KeyRule(f"/open/**/{WORD}*", "--------"), *RULES[:3]]
    rules += KeyRule("/open/**", "-r--l---"), RULES[-1]
    pair.keys = [node.here.make_key(rules=tuple(rules))[0] for node in pair.nodes]
    then = pair.clock.now + 10_000
    pair.clock.now += 100_000
    for node in pair.nodes:
        node("PUT", "/files/open/a.txt", content=b"changed")
        node("DELETE", "/files/open/b")
        for path in ("/open/new", "/open/b"):
            node("POST", "/files/mkdir", json={"path": path})
    for path in secrets:
        assert pair.nodes[0]("PUT", f"/files{path}", content=b"later").is_success
    # One node moves a hidden file into view, and the other gets the same file as a new one.
    assert pair.nodes[0]("PATCH", f"/files/{WORD}/top", json={"to": "/open/far/off"}).is_success
    pair.nodes[1]("PUT", "/files/open/far/off", content=WORD.encode())
    body = {"at": then, "dry_run": True, "check_content": check_content}
    for place in PLACES:
        pair.ask("POST", f"/versions/restore{place}", json=body)
    changes = pair.ask("POST", "/versions/restore/open", json=body).json()["changes"]
    assert {"/open/a.txt", "/open/b", "/open/new"} <= {one["path"] for one in changes}
    for node, key in zip(pair.nodes, pair.keys, strict=True):
        assert node.status("POST", "/versions/restore/open", json={"at": then}, token=key) == 404


def test_an_archive_holds_nothing_that_is_hidden(pair: Pair) -> None:
    found: set[str] = set()
    for place in PLACES:
        with_it, without = (
            node("POST", "/files/download", json={"paths": [place]}, token=key)
            for node, key in zip(pair.nodes, pair.keys, strict=True)
        )
        assert with_it.status_code == without.status_code
        if with_it.status_code == 200:
            files = unpacked(with_it)
            assert files == unpacked(without)
            assert WORD.encode() not in b"".join(files.values())
            found.update(files)
        else:
            assert _plain(with_it) == _plain(without)
    assert "open/in/deep/y" in found


def unpacked(reply: httpx.Response) -> dict[str, bytes]:
    """Return the files in an archive, except the symlink, whose target is not secret."""
    with ZipFile(BytesIO(reply.content)) as archive:
        return {name: archive.read(name) for name in archive.namelist() if name[-4:] != "link"}


def test_a_listing_counts_nothing_that_is_hidden(pair: Pair) -> None:
    listing = pair.ask("GET", "/files/open/in").json()
    assert [item["name"] for item in listing["items"]] == ["deep", "x"]
    assert listing["total"] == 2
    assert listing["items"][1]["effective_permissions"] == "crudl---"
    root = pair.ask("GET", "/files").json()
    assert [(item["name"], item["effective_permissions"]) for item in root["items"]] == [
        ("open", "-r--l---")
    ]


def test_deleted_folder_looks_gone_but_keeps_its_hidden_files(pair: Pair) -> None:
    assert pair.ask("DELETE", "/files/open/in?recursive=true").status_code == 200
    assert pair.ask("GET", "/files/open/in").status_code == 404
    assert pair.hidden() == pair.before
    assert pair.ask("POST", "/files/mkdir", json={"path": "/open/in"}).json()["created"]


def test_recursive_delete_fails_if_a_visible_file_may_not_be_deleted(pair: Pair) -> None:
    reply = pair.ask("DELETE", "/files/open/keep?recursive=true")
    assert reply.status_code == 404
    assert pair.ask("GET", "/files/open/keep/k").status_code == 200


def test_symlink_to_a_hidden_file_is_not_followed(pair: Pair) -> None:
    assert pair.ask("GET", "/files/open/link").status_code == 404
    assert pair.ask("GET", "/links/open/link").status_code == 200


@pytest.mark.parametrize(
    "spelling",
    [
        "/files/%68ush/top",
        "/files/hush%2Ftop",
        "/files/open%2F..%2Fhush%2Ftop",
        "/files/open/../hush/top",
        "/files/open/%2e%2e/hush/top",
        "/files/open/%252e%252e/hush/top",
        "/files//hush//top",
        "/files/HUSH/top",
        "/files/hush/top/",
        "/files/./hush/top",
        "/files/open/in/%68ush",
        "/files/open/in/hus%68",
        "/files/open%5C..%5Chush/top",
        "//files/hush/top",
    ],
)
def test_no_path_encoding_bypasses_a_rule(untouched: Pair, spelling: str) -> None:
    for method in ("GET", "HEAD", "DELETE"):
        replies = [
            node.raw(method, spelling.encode(), token=key)
            for node, key in zip(untouched.nodes, untouched.keys, strict=True)
        ]
        assert replies[0].status_code == replies[1].status_code
        assert replies[0].status_code in {400, 404}
        assert replies[0].content == replies[1].content
    assert untouched.hidden() == untouched.before
