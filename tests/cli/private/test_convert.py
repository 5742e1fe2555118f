"""``aeorsync private convert`` loses no file, and leaves no plaintext on the node."""

import asyncio
import shlex
import sys
from functools import partial

import pytest

from aeorsync import Client
from aeorsync.cli.files import purge as purge_command
from aeorsync.client.private.conversion import Conversion
from aeorsync.client.private.folder import AsyncPrivateFolder
from aeorsync.config.settings import Exit
from aeorsync.core.private.layout import SUFFIX
from aeorsync.errors import ConflictError
from tests.support.commands.processes import pull_twice, told
from tests.support.library.private_folders import contents
from tests.support.nodes.idle import await_idle
from tests.support.nodes.processes import pair
from tests.support.seeded import seeded_bytes
from tools.folders.trees import look


@pytest.fixture
def docs(run, node, root, here):
    """The path of an unencrypted folder, which is synced with the local ``docs``."""
    path = root.replace("/diary", "/docs")
    (here / "docs/empty").mkdir(parents=True)
    (here / "docs/nothing").touch()
    (here / "docs/run").write_text(f"#!{path}")
    (here / "docs/run").chmod(0o755)
    (here / "docs/link").symlink_to("run")
    run("sync", "docs", node.url + path)
    return path


def converted(client, docs):
    return contents(client.private(docs, passphrase="sesame"))


def is_on_disk(node, data):
    return any(data in file.read_bytes() for file in node.data.rglob("*") if file.is_file())


def test_no_content_and_no_deleted_file_remains_on_the_node(run, node, client, docs, here):
    secrets = {name: seeded_bytes(300_000) for name in ("present", "replaced", "deleted")}
    name = f"name-{seeded_bytes(8).hex()}"
    client.put(f"{docs}/{name}/file", secrets["replaced"])
    client.put(f"{docs}/{name}-deleted/file", secrets["deleted"])
    client.snapshot("before")
    client.put(f"{docs}/{name}/file", secrets["present"])
    client.delete(f"{docs}/{name}-deleted", recursive=True)
    traces = [data[50:114] for data in secrets.values()]
    assert all(is_on_disk(node, trace) for trace in traces)
    before = look(here / "docs").tree

    done = told(run("private", "convert", "docs", docs, "--yes", "--json"))

    assert (done["files"], done["remaining"]) == (4, [])
    assert [trace for trace in traces if is_on_disk(node, trace)] == []
    assert list(client.trash(docs.rpartition("/")[0])) == []
    run("sync", "docs", node.url + docs, AEORSYNC_PASSPHRASE="")
    run("sync", "second", node.url + docs)
    assert look(here / "second").tree == look(here / "docs").tree
    assert before.items() <= look(here / "second").tree.items()
    assert (here / "docs" / name / "file").read_bytes() == secrets["present"]


def test_plaintext_at_another_path_is_reported_with_a_command(run, client, docs):
    client.put(f"{docs}-inbox", seeded_bytes(100))
    client.move(f"{docs}-inbox", f"{docs}/moved in")
    done = run("private", "convert", "docs", docs, "--yes", code=Exit.PROBLEMS)
    (line,) = (one for one in done.stdout.decode().splitlines() if "-inbox" in one)
    run(*shlex.split(line.partition(": aeorsync ")[2]), "--yes")
    run("private", "convert", "docs", docs, "--yes")


def test_versions_from_before_a_move_are_reported_with_a_command(run, client, docs):
    client.put(f"{docs}-draft/file", seeded_bytes(100))
    client.delete(f"{docs}-draft/file")
    client.move(f"{docs}-draft", f"{docs}/moved in")
    done = run("private", "convert", "docs", docs, "--yes", code=Exit.PROBLEMS)
    (line,) = (one for one in done.stdout.decode().splitlines() if "-draft" in one)
    run(*shlex.split(line.partition(": aeorsync ")[2]), "--yes")
    assert list(client.trash(f"{docs}-draft")) == []


@pytest.mark.parametrize("step", ["_encrypt_missing", "verify_and_purge", "_write_marker"])
def test_an_interrupted_conversion_continues(run, client, docs, monkeypatch, step):
    async def fail(*_):
        raise ConflictError("interrupted")

    with monkeypatch.context() as patch:
        patch.setattr(Conversion, step, fail)
        run("private", "convert", "docs", docs, "--yes", code=Exit.FAILED)
    client.put(f"{docs}/late", docs.encode())
    run("private", "convert", "docs", docs, "--yes", code=Exit.LOCKED, AEORSYNC_PASSPHRASE="no")
    run("private", "convert", "docs", docs, "--yes")
    assert converted(client, docs).keys() == {"empty", "nothing", "run", "link", "late"}


def test_a_repeated_conversion_waits_for_the_earlier_purge_too(run, docs, monkeypatch):
    run("private", "convert", "docs", docs, "--yes")
    fetch_purges, late_replies = purge_command.fetch_purges, iter(range(3))

    def with_late_status(node):
        """A node reports the newest of its completed purges first."""
        reply = fetch_purges(node)
        newest, *earlier = (state for state in reply["items"] if state["path"] == docs)
        if earlier and (not newest["nodes"][0]["done"] or next(late_replies, None) is not None):
            earlier[0]["nodes"][0].update(done=False, left="the content is being removed")
        return reply

    monkeypatch.setattr(purge_command, "fetch_purges", with_late_status)
    assert told(run("private", "convert", "docs", docs, "--yes", "--json"))["remaining"] == []
    assert list(late_replies) == []


def test_a_conversion_waits_for_every_purge_of_its_staging_copy(run, docs, monkeypatch):
    fetch_purges, late_replies = purge_command.fetch_purges, iter(range(1, 7))

    def with_late_status(node):
        """The first of these purges ends after all others."""
        reply = fetch_purges(node)
        first = f"{docs}.aeorsync-converting{SUFFIX}"
        is_rest_done = all(state["nodes"][0]["done"] for state in reply["items"])
        for state in reply["items"]:
            if state["path"] == first and (not is_rest_done or next(late_replies, None)):
                state["nodes"][0].update(done=False, left="the content is being removed")
        return reply

    monkeypatch.setattr(purge_command, "fetch_purges", with_late_status)
    run("private", "convert", "docs", docs, "--yes")
    assert list(late_replies) == []


def test_a_purge_of_another_path_does_not_fail_a_conversion(run, node, client, docs, monkeypatch):
    apply, unrelated = AsyncPrivateFolder.apply, [f"{docs}-other"]
    client.put(unrelated[0], b"unrelated")

    async def apply_after_purge(self, steps, on_conflict="refuse"):
        if on_conflict == "keep" and unrelated:  # it removes the chunks that await this commit
            words = "purge", node.url + unrelated.pop(), "--yes"
            process = await asyncio.create_subprocess_exec(
                sys.executable, "-m", "aeorsync", *words
            )
            assert await process.wait() == 0
        return await apply(self, steps, on_conflict)

    monkeypatch.setattr(AsyncPrivateFolder, "apply", apply_after_purge)
    run("private", "convert", "docs", docs, "--yes")
    assert unrelated == []
    assert converted(client, docs)["run"] == f"#!{docs}".encode()


def test_a_file_written_just_before_the_purge_is_not_lost(run, client, docs, monkeypatch):
    finish, late = Conversion.verify_and_purge, [docs.encode()]

    async def racing(self, key, purge):
        async def run_late(seen):
            if late:
                await self._node.put(f"{docs}/late", late.pop())
            return await purge.run(seen)

        await finish(self, key, purge._replace(run=run_late))

    monkeypatch.setattr(Conversion, "verify_and_purge", racing)
    run("private", "convert", "docs", docs, "--yes")
    assert converted(client, docs)["late"] == docs.encode()


def test_a_folder_that_cannot_be_converted_is_refused_and_unchanged(run, client, docs, root, here):
    def refused(*words, code, **variables):
        done = run("private", "convert", *words, code=code, **variables)
        assert client.read(f"{docs}/run") == f"#!{docs}".encode()
        assert not client.exists(f"{docs}.aeorsync-converting.private")
        return done.stderr.decode()

    assert "--yes" in refused("docs", docs, code=Exit.USAGE)
    assert "not a folder" in refused("new", f"{docs}-typo", "-y", code=Exit.NOT_FOUND)
    client.mkdir(f"{docs}-other")
    assert "is synced with" in refused("docs", f"{docs}-other", "-y", code=Exit.USAGE)
    assert "already private" in refused("new", f"{root}/part", "-y", code=Exit.FAILED)
    key = told(run("keys", "create", "limited", "--write", docs, "--json"))["key"]
    refused("docs", docs, "-y", code=Exit.NODE_REFUSED, AEORSYNC_KEY=key)
    for side in (b"one", b"other"):
        client.put(f"{docs}/both", side, base="")
    assert "has a conflict" in refused("docs", docs, "-y", code=Exit.FAILED)
    client.make_private(f"{docs}/inner", passphrase="sesame")
    assert "contains the private folder" in refused("docs", docs, "-y", code=Exit.FAILED)
    assert not (here / "new").exists()


def test_files_written_on_an_offline_node_are_encrypted_by_the_next_run(run, root, tmp_path):
    assert root
    with pair(tmp_path) as (a, b), Client(a.url, a.key) as client:
        client.put("/docs/edited", b"old")
        pull_twice(a, b)
        a.stop()
        with Client(b.url, a.key) as other:
            other.put("/docs/edited", b"new")
            other.put("/docs/sub/late", b"late")
        b.stop()
        a.start()
        words = "private", "convert", "docs", f"{a.url}/docs", "--yes", "--key", a.key
        assert b"same command again" in run(*words, code=Exit.PROBLEMS).stdout
        b.start()
        await_idle(a, b)
        pull_twice(a, b)
        run(*words)
        private = client.private("/docs", passphrase="sesame")
        assert private.read("/docs/sub/late") == b"late"
        assert private.read("/docs/edited") == b"new"
        assert not client.exists("/docs/sub/late")


def test_changes_in_a_fork_are_not_purged(run, client, docs):
    client.fork("draft")
    client.put(f"{docs}-other", b"elsewhere", fork="draft")
    client.put(f"{docs}/only here", docs.encode(), fork="draft")
    refused = run("private", "convert", "docs", docs, "--yes", code=Exit.FAILED)
    run(*shlex.split(refused.stderr.decode().partition(": aeorsync ")[2]))
    run("private", "convert", "docs", docs, "--yes")
    assert converted(client, docs)["only here"] == docs.encode()


def test_a_symlink_to_a_folder_is_not_converted(run, client, docs):
    client.link(f"{docs}-link", docs)
    done = run("private", "convert", "new", f"{docs}-link", "--yes", code=Exit.NOT_FOUND)
    assert "not a folder" in done.stderr.decode()


def test_a_truncated_list_of_copies_says_so(run, client, docs):
    for number in range(101):
        client.put(f"{docs}-copies/{number}", f"#!{docs}".encode())
    done = run("private", "convert", "docs", docs, "--yes", "--json", code=Exit.PROBLEMS)
    assert "may be more" in told(done)["remaining"][-1]


@pytest.mark.parametrize("direction", ["push", "both"])
def test_a_sync_of_a_subfolder_uploads_no_plaintext_afterwards(run, node, docs, here, direction):
    words = "sync", "scans", f"{node.url}{docs}/empty", "--direction", direction
    run(*words)
    run("private", "convert", "docs", docs, "--yes")
    secret = seeded_bytes(1000)
    (here / "scans/new").write_bytes(secret)
    for _ in range(2):
        done = run(*words, code=Exit.FAILED)
        assert b"sync it with --private" in done.stdout + done.stderr
    run(*words, "--private")
    assert run("cat", f"{docs}/empty/new").stdout == secret
    assert not is_on_disk(node, secret[50:114])


def test_the_recommended_purges_keep_the_files_that_have_taken_an_old_name(run, client, docs):
    reused = f"{docs}-inbox/file"
    client.put(reused, seeded_bytes(100))
    client.move(f"{docs}-inbox", f"{docs}/archive")
    client.put(reused, b"unrelated")
    done = run("private", "convert", "docs", docs, "--yes", "--json", code=Exit.PROBLEMS)
    for line in told(done)["remaining"]:
        run(*shlex.split(line.partition(": aeorsync ")[2], comments=True), "--yes")
    assert client.read(reused) == b"unrelated"
    assert len(client.history(reused).versions) == 1


@pytest.mark.parametrize("synced", ["parent", "itself", "subfolder"])
@pytest.mark.parametrize("fate", ["renamed before", "renamed", "deleted", "replaced"])
def test_unsent_work_stays_off_the_node_if_the_converted_folder_leaves_its_path(
    run, node, client, docs, here, synced, fate
):
    taxes = f"{docs}/taxes"
    client.put(f"{taxes}/2026/form", taxes.encode())
    remote = {"parent": docs, "itself": taxes, "subfolder": f"{taxes}/2026"}[synced]
    run("sync", "laptop", node.url + remote)
    (form,) = (here / "laptop").rglob("form")
    unsent = {form: seeded_bytes(64), form.with_name("receipt"): seeded_bytes(64)}
    for file, content in unsent.items():
        file.write_bytes(content)
    if fate == "renamed before":
        client.move(taxes, f"{docs}/vault")
        run("private", "convert", "vault", f"{docs}/vault", "--yes", code=Exit.PROBLEMS)
    else:
        run("private", "convert", "vault", taxes, "--yes")
        run(*(("rm", "-ry", taxes) if fate == "deleted" else ("mv", taxes, f"{docs}/vault")))
    if fate == "replaced":
        client.put(f"{taxes}/2026/readme", b"moved to the vault")

    for _ in range(2):
        run("sync", "laptop", node.url + remote, code=Exit.PROBLEMS)
        assert not any(is_on_disk(node, content) for content in unsent.values())
    assert {file: file.read_bytes() for file in unsent} == unsent
    run("sync", "release", "--withheld", "laptop")
    run("sync", "laptop", node.url + remote)
    assert all(is_on_disk(node, content) for content in unsent.values())


def test_a_directory_that_was_renamed_here_and_converted_there_is_not_uploaded(
    run, node, client, docs, here
):
    secret = seeded_bytes(64)
    client.put(f"{docs}/taxes/form", secret)
    run("sync", "docs", node.url + docs)
    (here / "docs/taxes").rename(here / "docs/tax returns")
    run("private", "convert", "vault", f"{docs}/taxes", "--yes")
    for _ in range(2):
        run("sync", "docs", node.url + docs, code=Exit.PROBLEMS)
    assert not is_on_disk(node, secret)
    assert (here / "docs/tax returns/form").read_bytes() == secret


def test_an_edit_of_a_file_that_was_moved_in_before_the_conversion_is_not_uploaded(
    run, node, client, docs, here
):
    edit = seeded_bytes(64)
    (here / "docs/run").write_bytes(edit)
    client.move(f"{docs}/run", f"{docs}/empty/run")
    run("private", "convert", "vault", f"{docs}/empty", "--yes", code=Exit.PROBLEMS)
    for _ in range(2):
        run("sync", "docs", node.url + docs, code=Exit.PROBLEMS)
    assert not is_on_disk(node, edit)
    assert (here / "docs/run").read_bytes() == edit


@pytest.mark.parametrize(
    "route", ["old path purged", "share moved", "forgotten", "deselected", "deselected and moved"]
)
def test_a_computer_that_cannot_trace_a_converted_folder_uploads_no_plaintext(
    run, node, client, docs, here, route
):
    taxes, vault = f"{docs}/taxes", f"{docs}/vault"
    form, receipt = seeded_bytes(64), seeded_bytes(64)
    client.put(f"{taxes}/form", form)
    rules = [{docs: "crudl---"}, {f"{docs}/**": "crudl---"}]
    key = node.post("/auth/keys", rules=rules, follow=[docs])["key"]
    sync = partial(run, "sync", "laptop", node.url + docs, AEORSYNC_KEY=key)
    sync()
    if route.startswith("deselected"):
        sync("--exclude", "/taxes/")
    (here / "laptop/taxes/receipt").write_bytes(receipt)
    if route in {"old path purged", "deselected and moved"}:
        client.move(taxes, vault)
        run("private", "convert", "vault", vault, "--yes", code=Exit.PROBLEMS)
        run("purge", taxes, "--yes")
    else:
        run("private", "convert", "vault", taxes, "--yes")
        run("mv", taxes, vault)
    if route == "share moved":
        client.move(docs, f"{docs}-2026")
    elif route == "forgotten":
        run("sync", "forget", "laptop")
    elif route.startswith("deselected"):
        sync("--exclude", "/taxes/")

    for _ in range(2):
        sync(code=Exit.PROBLEMS)
    assert (is_on_disk(node, form), is_on_disk(node, receipt)) == (False, False)
    assert (here / "laptop/taxes/receipt").read_bytes() == receipt


@pytest.mark.parametrize("old_path", ["empty", "reused"])
def test_work_stays_off_the_node_if_a_purge_has_left_no_deletions_at_the_old_path(
    run, node, client, docs, here, old_path
):
    taxes, vault, receipt = f"{docs}/taxes", f"{docs}/vault", seeded_bytes(64)
    (here / "docs/taxes").mkdir()
    run("sync", "docs", node.url + docs)
    (here / "docs/taxes/receipt").write_bytes(receipt)
    client.move(taxes, vault)
    client.put(f"{vault}/form", seeded_bytes(64))
    run("private", "convert", "vault", vault, "--yes")
    run("purge", taxes, "--yes")
    if old_path == "reused":
        client.put(f"{taxes}/readme", b"moved to the vault")

    for _ in range(2):
        run("sync", "docs", node.url + docs, code=Exit.PROBLEMS)
    assert not is_on_disk(node, receipt)
    assert (here / "docs/taxes/receipt").read_bytes() == receipt


@pytest.mark.parametrize("fate", ["deleted", "replaced"])
def test_a_plain_folder_at_a_formerly_private_path_syncs_like_any_other(
    run, node, client, docs, here, fate
):
    taxes = f"{docs}/taxes"
    client.put(f"{taxes}/form", seeded_bytes(64))
    run("private", "convert", "vault", taxes, "--yes")
    run("mv", taxes, f"{docs}/vault")
    client.put(f"{taxes}/leaflet", b"public")
    run("sync", "docs", node.url + docs)
    (here / "docs/taxes/notes").write_bytes(b"also public")
    client.delete(taxes, recursive=True)
    if fate == "replaced":
        client.put(f"{taxes}/readme", b"a new folder")

    run("sync", "docs", node.url + docs)
    assert client.read(f"{taxes}/notes") == b"also public"
