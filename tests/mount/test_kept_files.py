"""The files that ``mount forget --keep-files`` keeps of a private mount stay private."""

from pathlib import Path

from aeorsync.config.values import Exit
from tests.mount.places import place_on
from tests.support.nodes.processes import NodeProcess


def test_kept_private_files_are_uploaded_unencrypted_only_after_unmark(tmp_path: Path) -> None:
    with (
        NodeProcess(tmp_path / "old") as old,
        NodeProcess(tmp_path / "new") as new,
        place_on(old, tmp_path / "home", is_private=True) as place,
    ):
        top, mount = place.start({"page": b"SECRET"}), place.mount
        assert (top / "page").read_bytes() == b"SECRET"
        assert mount.stop() == Exit.OK
        mount.run("mount", "forget", top, "--keep-files")
        new.put(f"{place.root}/other", b"")
        mount.url, mount.environment["AEORSYNC_KEY"] = new.url + place.root, new.key
        refusal = mount.run("mount", mount.url, top, code=Exit.FOLDER_GONE)
        assert "aeorsync private unmark" in " ".join((refusal.stdout + refusal.stderr).split())
        assert [item["name"] for item in new.get(f"/files{place.root}")["items"]] == ["other"]
        mount.run("private", "unmark", top, "--yes")
        mount.start()
        mount.await_in_sync()
        assert new.read(f"{place.root}/page") == b"SECRET"
