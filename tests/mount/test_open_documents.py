"""A save in a mount is based on the version that the program had open."""

import subprocess
import time

import pytest

from aeorsync.errors import NotFoundError
from tests.mount.places import place_on
from tests.support.nodes.idle import await_idle
from tests.support.nodes.processes import NodeProcess

# The save shows nothing about its version, like a binary file.
DRAFT, THEIRS, OURS = b"first\n", b"Bob's afternoon\n", b"Ada's comma\ndraft\n"


@pytest.fixture(scope="module", params=[False, True], ids=["plain", "private"])
def place(request, tmp_path_factory):
    base = tmp_path_factory.mktemp("documents")
    with NodeProcess(base / "node") as node, place_on(node, base, is_private=request.param) as at:
        at.start({})
        yield at


def receive(place, name, data):
    """Store a version on the server, and wait for it in the mount without reading it."""
    place.put(name, data)
    path = place.mount.path / name
    await_idle(place.mount)
    assert path.exists()
    assert path.stat().st_size == len(data)


def versions_after_save(place, name):
    path = place.mount.path / name
    path.with_suffix(".tmp").write_bytes(OURS)
    path.with_suffix(".tmp").replace(path)
    return stored_versions(place, name)


def stored_versions(place, name):
    await_idle(place.mount)
    assert place.read(name) == OURS
    try:
        conflict = place.server.conflict(f"{place.root}/{name}")
    except NotFoundError:
        return {OURS}
    return {place.server.read(conflict.path, version=one.id) for one in conflict.versions}


def test_a_save_over_an_unread_conflict_replaces_none_of_its_versions(place):
    name, path = "in-conflict", f"{place.root}/in-conflict"
    receive(place, name, DRAFT)
    base = place.server.stat(path).etag
    (place.mount.path / name).write_bytes(b"first save\n")
    await_idle(place.mount)
    assert place.read(name) == b"first save\n"
    place.server.put(path, THEIRS, base=base)
    await_idle(place.mount)
    assert (place.mount.path / name).stat().st_size == len(THEIRS)
    assert versions_after_save(place, name) == {b"first save\n", THEIRS, OURS}


@pytest.mark.parametrize("is_local", [False, True], ids=["online", "local"])
@pytest.mark.parametrize(("reopens", "expected"), [(False, {THEIRS, OURS}), (True, {OURS})])
def test_a_save_conflicts_with_a_remote_edit_unless_it_was_read(
    place, is_local, reopens, expected
):
    name = f"document-{is_local}-{reopens}"
    if is_local:
        (place.mount.path / name).write_bytes(DRAFT)
        await_idle(place.mount)
        assert place.read(name) == DRAFT
    else:
        receive(place, name, DRAFT)
    assert (place.mount.path / name).read_bytes() == DRAFT
    receive(place, name, THEIRS)
    if reopens:
        assert (place.mount.path / name).read_bytes() == THEIRS
    assert versions_after_save(place, name) == expected


@pytest.mark.parametrize("is_renamed", [False, True])
@pytest.mark.parametrize(
    ("held", "theirs", "is_stale"),
    [(b"draft\n", b"draft\nCall the vet\n", True), (b"notes\n", b"notes\ndraft\n", False)],
)
def test_the_text_shows_the_version_of_a_save_after_a_search(
    place, held, theirs, is_stale, is_renamed
):
    directory = f"search-{is_stale}-{is_renamed}"
    receive(place, f"{directory}/doc", held)
    (place.mount.path / directory / "doc").read_bytes()
    if is_renamed:
        (place.mount.path / directory).rename(place.mount.path / f"{directory}-2")
        directory += "-2"
        await_idle(place.mount)
    receive(place, f"{directory}/doc", theirs)
    (place.mount.path / directory / "doc").read_bytes()
    assert versions_after_save(place, f"{directory}/doc") == {OURS, theirs if is_stale else OURS}


def run_job(place, script):
    """Run a script as a shell runs a command: in a process group of its own."""
    command = ["sh", "-ec", script, "sh", OURS.decode()]
    subprocess.run(command, cwd=place.mount.path, process_group=0, check=True)


@pytest.mark.parametrize("is_renamed", [False, True])
@pytest.mark.parametrize(("is_held", "expected"), [(False, {OURS}), (True, {THEIRS, OURS})])
def test_a_new_program_overwrites_a_download_unless_a_reader_is_still_running(
    place, is_renamed, is_held, expected
):
    name = f"export-{is_renamed}-{is_held}"
    receive(place, name, DRAFT)
    run_job(place, f"cat {name}")
    if is_held:  # an editor that reads and writes through other programs
        subprocess.run(["cat", place.mount.path / name], check=True)
    receive(place, name, THEIRS)
    time.sleep(0.02)  # the resolution of a process's start time
    if is_renamed:
        run_job(place, f'printf %s "$1" > {name}.tmp; mv {name}.tmp {name}')
    else:
        run_job(place, f'printf %s "$1" > {name}')
    assert stored_versions(place, name) == expected


def test_appending_after_someone_removed_lines_causes_no_conflict(place):
    receive(place, "list", OURS + b"more\n")
    (place.mount.path / "list").read_bytes()
    receive(place, "list", OURS.removesuffix(b"draft\n"))
    with (place.mount.path / "list").open("ab") as file:
        file.write(b"draft\n")
    assert stored_versions(place, "list") == {OURS}


def test_a_read_of_a_download_still_counts_after_the_mount_was_killed(place):
    name = "read-before-a-kill"
    for data in (DRAFT, THEIRS):
        receive(place, name, data)
        assert (place.mount.path / name).read_bytes() == data
    await_idle(place.mount)
    place.mount.kill()
    place.mount.start()
    assert versions_after_save(place, name) == {OURS}
