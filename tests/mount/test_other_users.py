"""What other users of the computer can do in a mount. They are played by other uids."""

import os
import stat
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from aeorsync.config.values import Exit
from tests.mount.places import Place, place_on
from tests.support.folders.mounted import MountFailedError
from tests.support.nodes.processes import NodeProcess

STRANGER, MEMBER, GROUP = 54321, 54322, 54323
FILES = {"film.mkv": b"film", "album/photo.jpg": b"photo"}
CHANGES = (
    "echo x > new",
    "echo x >> film.mkv",
    "rm album/photo.jpg",
    "mv album other",
    "mkdir album/new",
    "chmod 666 film.mkv",
)

pytestmark = pytest.mark.skipif(os.getuid() != 0, reason="needs root")


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[NodeProcess]:
    with NodeProcess(tmp_path_factory.mktemp("node") / "data") as started:
        yield started


@pytest.fixture
def place(request, node: NodeProcess) -> Iterator[Place]:
    """Yield a place that all users can reach, unlike the folders of pytest."""
    is_private = getattr(request, "param", "plain") == "private"
    with tempfile.TemporaryDirectory(dir="/tmp") as base:
        Path(base).chmod(0o755)
        with place_on(node, Path(base), is_private=is_private) as made:
            yield made


def run_as(user: int, directory: Path, script: str) -> str | None:
    """Return the output of a user's script in a directory, or None if it was not permitted."""
    done = subprocess.run(
        ["sh", "-c", f'set -e; cd "$0"; {script}', directory],
        user=user,
        group=user,
        extra_groups=[GROUP] if user == MEMBER else [],
        umask=0o022,
        env={"PATH": os.defpath},
        capture_output=True,
        text=True,
        check=False,
    )
    if done.returncode:
        refusals = "Permission denied", "not permitted", "can't cd", "Read-only"
        assert any(one in done.stderr for one in refusals), done.stderr
        return None
    return done.stdout


def test_by_default_no_other_user_can_enter_a_mount(place: Place) -> None:
    assert run_as(STRANGER, place.start(FILES), "ls") is None


@pytest.mark.parametrize("past", [(), ("--snapshot", "then")], ids=["writable", "past"])
def test_allow_other_lets_every_user_read_and_none_write(place: Place, past) -> None:
    for path, data in FILES.items():
        place.put(path, data)
    if past:
        place.node.post("/versions/snapshots", name="then")
    umask = os.umask(0o077)
    try:
        top = place.start({}, "--allow-other", *past)
    finally:
        os.umask(umask)
    assert run_as(STRANGER, top, "ls; cat film.mkv album/*") == "album\nfilm.mkv\nfilmphoto"
    assert [script for script in CHANGES if run_as(STRANGER, top, script) is not None] == []
    assert place.remote_files() == FILES


def test_allow_other_respects_closed_modes_ignores_open_ones_and_keeps_the_state_private(
    place: Place,
) -> None:
    top = place.start(FILES, "--allow-other")
    (top / "film.mkv").chmod(0o600)
    (top / "open").mkdir()
    (top / "open").chmod(0o777)
    assert run_as(STRANGER, top, "cat film.mkv") is None
    assert run_as(STRANGER, top, "touch open/new") is None
    state = place.mount.state
    for directory in (state.backing, state.cache, state.record.folder):
        assert run_as(STRANGER, directory, "ls") is None


def test_write_group_lets_only_its_members_in_and_uploads_their_changes(place: Place) -> None:
    top = place.start(FILES, "--write-group", str(GROUP))
    assert run_as(STRANGER, top, "ls") is None
    script = """
        printf ' cut' >> film.mkv; mv album old; rm old/photo.jpg
        umask 077; mkdir new; printf note > new/note; cat new/note
    """
    assert run_as(MEMBER, top, script) == "note"
    place.mount.await_in_sync()
    assert place.remote_files() == {"film.mkv": b"film cut", "new/note": b"note"}


def test_with_both_options_members_write_and_the_others_read(place: Place) -> None:
    top = place.start(FILES, "--allow-other", "--write-group", str(GROUP))
    assert run_as(MEMBER, top, "printf note > note") == ""
    assert run_as(STRANGER, top, "cat note") == "note"
    assert [script for script in CHANGES if run_as(STRANGER, top, script) is not None] == []


def test_a_copied_mode_does_not_store_the_access_of_the_write_group(place: Place) -> None:
    top = place.start({}, "--write-group", str(GROUP))
    (top / "diary").touch(0o600)
    subprocess.run(["cp", "-p", top / "diary", top / "copy"], check=True)
    place.mount.await_in_sync()
    assert place.mount.stop() == Exit.OK
    place.start({})
    assert stat.S_IMODE((top / "copy").stat().st_mode) == 0o600


@pytest.mark.parametrize("place", ["private"], indirect=True)
@pytest.mark.parametrize("flags", ["--allow-other", "--write-group 1", "--allow-other --at 0s"])
def test_a_private_folder_is_never_opened_to_other_users(place: Place, flags: str) -> None:
    with pytest.raises(MountFailedError) as caught:
        place.start(FILES, *flags.split())
    assert caught.value.code == Exit.USAGE
    assert "is a private folder" in caught.value.output


def test_allow_other_warns_of_a_directory_above_the_mount_that_keeps_users_out(
    place: Place,
) -> None:
    above = place.mount.path.parent
    above.chmod(0o750)
    place.start(FILES, "--allow-other")
    assert f"Not all users may enter {above}" in place.mount.output
