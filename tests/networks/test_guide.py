"""The commands of the Guide run as printed, in a terminal, and do what their page says.

The household tutorial and the recipes for syncing away from home have their own modules.
"""

import os
import re
import time
from typing import Final

import pytest

from aeorsync.config.settings import Exit
from tests.support.folders.mounted import skip_without_fuse
from tests.support.messages import assert_mentions
from tests.support.networks import programs
from tests.support.networks.household import LAPTOP_AT_HOME, NAS
from tests.support.networks.internet import Internet
from tests.support.networks.machine import Machine
from tests.support.networks.recipes import Recipe, section
from tests.support.processes.patches import patched
from tests.support.seeded import seeded_bytes

URL: Final = "https://nas.local:6830"
DATA: Final = "~/.local/share/aeorsync"
NO_PASSWORD: Final = {"Enter skips": "", "Keep your files": "n"}
EIGHT_DAYS_S: Final = 8 * 86400


@pytest.fixture
def nas(internet: Internet) -> Machine:
    """The server, on which no node runs yet."""
    internet.set_dns_name("nas.local", NAS)
    return internet.add_machine("nas", "home", NAS)


@pytest.fixture
def laptop(internet: Internet) -> Machine:
    return internet.add_machine("laptop", "home", LAPTOP_AT_HOME)


@pytest.fixture
def desktop(internet: Internet) -> Machine:
    return internet.add_machine("desktop", "home", "192.168.1.21")


def sign_in(machine: Machine, code: str) -> None:
    window = machine.open_window("aeorsync login nas.local", {"or a code": code, **NO_PASSWORD})
    assert window.wait() == 0, window.output


def sign_in_as_ada(nas: Machine, machine: Machine) -> None:
    """Start the node if necessary, and sign its administrator in on a machine."""
    sign_in(machine, nas.aeorsync("invite --person Ada --admin")["code"])


def root_key(nas: Machine) -> str:
    return nas.path(f"{DATA}/root.key").read_text().strip()


def upload(machine: Machine, path: str, text: str) -> None:
    machine.write("upload", text)
    machine.run(f"aeorsync put upload {path}")


def download(machine: Machine, path: str) -> str | None:
    """Return the text of a file on the server, or None if the machine cannot get it."""
    done = machine.run(f"aeorsync cat {path}", code=None)
    return None if done.returncode else done.stdout


def files(machine: Machine, folder: str) -> dict[str, str | None]:
    """Return the text of each visible file in a folder, by relative path."""
    root = machine.path(folder)
    names = [
        os.path.relpath(f"{parent}/{name}", root)
        for parent, _, children in os.walk(root)
        for name in children
    ]
    return {name: machine.read(f"{folder}/{name}") for name in names if "/." not in f"/{name}"}


def await_file(machine: Machine, name: str, text: str | None) -> None:
    machine.wait_until(lambda: machine.read(name) == text)


def await_node(machine: Machine, url: str = "https://localhost:6830") -> None:
    machine.wait_until(lambda: machine.http_status(f"{url}/system/ready") == 200)


def sync_status(machine: Machine) -> str:
    return machine.run("aeorsync sync status", code=None).stdout


def link_in(output: str) -> str:
    return str(re.findall(r"https://\S+/s/\S+", output)[0])


def test_the_first_tutorial_syncs_resolves_a_conflict_and_controls_the_service(
    internet: Internet, nas: Machine, laptop: Machine
) -> None:
    nas.write("notes/plan.txt", "the plan")
    nas.write("notes/list.txt", "a list")
    page = Recipe(internet, None, "first-sync.md", laptop)
    page.replies |= {"Your name": "Ada", **NO_PASSWORD}
    inviting = page.invite("invite")
    page.run("accept")
    assert inviting.wait() == 0
    shown = re.findall(
        r"^    (?!\w+\$)(.*)", section("Two computers", "first-sync.md"), re.MULTILINE
    )
    for line in shown:
        line = line.replace("7-river-lamp", page.words["CODE"]).replace("214", "2")  # noqa: PLW2901
        assert line in inviting.output + page.output
    assert files(laptop, "notes") == files(nas, "notes")
    assert "in sync" in page.await_success("sync status")
    laptop.run("aeorsync status")  # only administrators may

    laptop.disconnect()
    laptop.write("notes/plan.txt", "by train")
    nas.write("notes/plan.txt", "by car")
    nas.wait_until(lambda: download(nas, "/notes/plan.txt") == "by car")
    internet.move(laptop, "home", LAPTOP_AT_HOME)
    for machine in (nas, laptop):
        machine.wait_until(
            lambda m=machine: {"by car", "by train"} < {*files(m, "notes").values()}
        )
    [copy] = laptop.path("notes").glob("plan (conflict from * UTC *).txt")
    copy.unlink()
    nas.wait_until(lambda: len(files(nas, "notes")) == 2)

    versions = page.run("history")
    page.words["ID"] = oldest_version(versions)
    page.run("restore")
    await_file(nas, "notes/plan.txt", "the plan")
    code = re.findall(r"#sign-in=(\S+)", page.run("console"))[0]
    session = f"""curl -sfk -H 'Origin: {URL}' -d '{{"link": "{code}"}}' {URL}/console/session"""
    assert "Ada" in laptop.run(session).stdout

    assert_mentions(page.run_inline("service status"), "running", "journalctl")
    page.run_inline("service stop")
    assert "stopped" in page.run_inline("service status")
    laptop.write("notes/later.txt", "later")
    page.run_inline("service start")
    await_file(nas, "notes/later.txt", "later")
    page.run_inline("service remove")
    assert "sync: not installed" in page.run_inline("service status")
    assert files(laptop, "notes") == files(nas, "notes")


def oldest_version(listing: str) -> str:
    """Return the last ID in the output of ``aeorsync history FILE``."""
    return str(re.findall(r"\b[0-9a-f]{6,}-[0-9a-f]+\b", listing)[-1])


def test_the_readme_sets_up_a_home_with_two_servers(
    internet: Internet, nas: Machine, laptop: Machine
) -> None:
    spare = internet.add_machine("spare", "home", "192.168.1.22")
    readme = Recipe(internet, "aeorsync", "../../README.md", laptop)
    readme.replies |= NO_PASSWORD
    inviting = readme.invite("invite")
    readme.run("accept")
    assert inviting.wait() == 0
    upload(nas, "/Ada/plan.txt", "the plan")
    await_file(laptop, "aeorsync/plan.txt", "the plan")

    inviting = readme.invite("invite --node")
    readme.run("accept")
    assert inviting.wait() == 0
    assert download(spare, "/Ada/plan.txt") == "the plan"


def test_a_guest_gets_one_folder_and_a_revoked_device_gets_nothing(
    internet: Internet, nas: Machine, laptop: Machine, desktop: Machine
) -> None:
    nas.write("notes/plan.txt", "the plan")
    laptop.run(nas.aeorsync("invite ~/notes")["command"])
    upload(nas, "/photos/cat.jpg", "a cat")
    assert laptop.read("notes/plan.txt") == "the plan"
    assert download(laptop, "/photos/cat.jpg") is None

    for folder in ("notes", "photos"):
        desktop.run(
            nas.aeorsync(f"invite https://localhost:6830/{folder}")["command"] + " --no-service"
        )
    laptop_link, desktop_link = (
        machine.aeorsync("share /notes/plan.txt")["url"] for machine in (laptop, desktop)
    )
    page = Recipe(internet, None, "devices.md", nas)
    assert_mentions(page.run("devices list"), "laptop", "desktop", "/notes", "/photos")
    assert nas.http_status(laptop_link) == 200
    page.run("revoke laptop")
    assert download(laptop, "/notes/plan.txt") is None
    assert nas.http_status(laptop_link) in {401, 404, 410}
    assert laptop.read("notes/plan.txt") == "the plan"

    assert download(desktop, "/photos/cat.jpg") == "a cat"
    page.run("--folder")
    assert download(desktop, "/photos/cat.jpg") is None
    assert download(desktop, "/notes/plan.txt") == "the plan"
    page.run("--keep-made")
    assert download(desktop, "/notes/plan.txt") is None
    assert nas.http_status(desktop_link) == 200


def decide_held_deletions(
    page: Recipe, nas: Machine, laptop: Machine, photos: dict[str, str]
) -> None:
    """Delete all photos on either side, and try each command for held deletions."""

    def photos_on_server() -> int:
        return nas.run("aeorsync ls /docs/photos", code=None).stdout.count(".jpg")

    def hold(machine: Machine, deletion: str) -> str:
        laptop.wait_until(lambda: files(laptop, "docs/photos") == photos)
        laptop.wait_until(lambda: photos_on_server() == len(photos))
        laptop.wait_until(lambda: "  in sync" in sync_status(laptop))
        machine.run(deletion)
        laptop.wait_until(lambda: "sync release" in sync_status(laptop))
        return sync_status(laptop)

    here = laptop, "mv docs/photos $(mktemp -dp .)"
    # `aeorsync rm -r` would confirm the deletion.
    there = (
        nas,
        f"curl -sfk -u :{root_key(nas)} -X DELETE '{URL}/files/docs/photos?recursive=true'",
    )
    status = hold(*here)
    assert photos_on_server() == len(photos)
    page.words["TIME"] = re.findall(r"--at ('.*?')", status)[0]
    page.run_inline("--at TIME")
    hold(*here)
    page.run_inline("--held remote")
    hold(*here)
    page.run_inline("--delete-remote")
    laptop.wait_until(lambda: photos_on_server() == 0)
    nas.run("aeorsync restore /docs/photos")
    hold(*there)
    assert files(laptop, "docs/photos") == photos
    page.run_inline("--held local")
    hold(*there)
    page.run_inline("--delete-local")
    laptop.wait_until(lambda: files(laptop, "docs/photos") == {})


def test_a_folder_syncs_ignores_files_holds_deletions_pauses_and_keeps_to_its_limit(
    internet: Internet, nas: Machine, laptop: Machine
) -> None:
    photos = {f"{number}.jpg": f"photo {number}" for number in range(20)}
    for name, text in photos.items():
        laptop.write(f"docs/photos/{name}", text)
    laptop.write("docs/plan.txt", "the plan")
    page = Recipe(internet, None, "folders.md", laptop)
    page.replies |= {
        "or a code": nas.aeorsync("invite --person Ada --admin")["code"],
        **NO_PASSWORD,
    }
    page.run("sync ~/docs")
    assert download(nas, "/docs/plan.txt") == "the plan"
    client = page.start("--watch")
    upload(nas, "/docs/new.txt", "new")
    await_file(laptop, "docs/new.txt", "new")
    assert_mentions(page.await_success("sync status"), f"docs <-> {URL}/docs", "watching")

    page.run(".aeorsyncignore")
    ignored = ["secret.key", "build/out", "logs/debug.log"]
    for name in [*ignored, "logs/keep.log"]:
        laptop.write(f"docs/{name}", "text")
    laptop.wait_until(lambda: download(nas, "/docs/logs/keep.log"))

    decide_held_deletions(page, nas, laptop, photos)

    page.run("sync pause")
    laptop.wait_until(lambda: "paused" in sync_status(laptop))
    laptop.write("docs/later.txt", "later")
    page.run("--for 2h")
    assert download(nas, "/docs/later.txt") is None
    page.run("sync resume")
    laptop.wait_until(lambda: download(nas, "/docs/later.txt"))
    assert [name for name in ignored if download(nas, f"/docs/{name}")] == []
    client.interrupt()

    laptop.run("aeorsync add ~/docs /docs --no-service --yes")
    laptop.path("docs/film.mp4").write_bytes(seeded_bytes(1_500_000))
    began = time.monotonic()
    client = page.start("--bandwidth-limit")
    laptop.wait_until(lambda: "film.mp4" in nas.run("aeorsync ls /docs").stdout)
    assert time.monotonic() - began > 2
    client.interrupt()

    page.words["FOLDER"] = "~/docs"
    page.run_inline("aeorsync remove")
    assert "/docs" not in sync_status(laptop)
    assert laptop.read("docs/plan.txt") == "the plan"

    laptop.run("git init -q docs/project")
    page.folder = "~/docs/project"
    page.follow()
    assert_mentions(laptop.read("docs/project/.git/config") or "", "trustctime", "minimal")


def test_a_conflict_is_resolved_merged_on_request_and_merged_by_a_policy(
    internet: Internet, nas: Machine, laptop: Machine
) -> None:
    sign_in_as_ada(nas, laptop)

    def sync() -> dict[str, str | None]:
        laptop.run(f"aeorsync sync ~/notes {URL}/notes", code=None)
        return files(laptop, "notes")

    def edit_on_both_sides(day: str) -> dict[str, str | None]:
        laptop.write("notes/plan.txt", "Leave\n\nReturn\n")
        sync()
        upload(nas, "/notes/plan.txt", f"Leave on {day}\n\nReturn\n")
        laptop.write("notes/plan.txt", f"Leave\n\nReturn on {day}\n")
        return sync()

    page = Recipe(internet, None, "conflicts.md", laptop, {"FILE": "~/notes/plan.txt"})
    both = edit_on_both_sides("Monday")
    assert len(both) == 2
    page.run_inline("conflicts resolve")
    assert sync() == {"plan.txt": both["plan.txt"]}

    assert len(edit_on_both_sides("Friday")) == 2
    page.run("conflicts merge")
    assert sync() == {"plan.txt": "Leave on Friday\n\nReturn on Friday\n"}

    page.run("policies set")
    edit_on_both_sides("Sunday")
    laptop.wait_until(lambda: sync() == {"plan.txt": "Leave on Sunday\n\nReturn on Sunday\n"})


@pytest.fixture
def last_week(nas: Machine) -> None:
    """Keep the node's clock eight days behind while the file ``~/last-week`` exists."""
    marker = nas.write("last-week", "")
    nas.environment |= patched(
        "import os, time; true = time.time_ns",
        f"time.time_ns = lambda: true() - os.path.exists('{marker}') * {EIGHT_DAYS_S * 10**9}",
        "time.time = lambda: time.time_ns() / 1e9",
    )


def write_last_week(laptop: Machine, folder: str, contents: dict[str, str]) -> None:
    then = time.time() - EIGHT_DAYS_S
    for name, text in contents.items():
        os.utime(laptop.write(f"{folder}/{name}", text), (then, then))


@pytest.mark.usefixtures("last_week")
def test_files_come_back_from_the_trash_the_history_and_a_snapshot_until_they_are_purged(
    internet: Internet, nas: Machine, laptop: Machine
) -> None:
    original = {"plan.txt": "by train\n", "taxes/2026.txt": "paid", "passwords.txt": "hunter2"}
    original |= {f"{number}.txt": f"note {number}" for number in range(6)}
    sign_in_as_ada(nas, laptop)
    write_last_week(laptop, "notes", original)
    laptop.run(f"aeorsync sync ~/notes {URL}/notes")
    nas.path("last-week").unlink()
    laptop.run("aeorsync add ~/notes /notes --yes")

    def edit(text: str) -> None:
        laptop.write("notes/plan.txt", text)
        laptop.wait_until(lambda: download(nas, "/notes/plan.txt") == text)

    page = Recipe(internet, None, "history.md", laptop, {"FOLDER": "~/notes"})
    laptop.run("rm -r notes/taxes")
    laptop.wait_until(lambda: "taxes" not in nas.run("aeorsync ls /notes").stdout)
    page.run("restore ~/notes/taxes")
    await_file(laptop, "notes/taxes/2026.txt", "paid")

    edit("by car\n")
    versions = page.run("history /notes/plan.txt")
    assert "Ada" in versions
    page.words["ID"] = oldest_version(versions)
    assert_mentions(page.run("diff"), "-by train", "+by car")
    assert page.run("cat").endswith("\nby train\n")
    page.run("--version")
    await_file(laptop, "notes/plan.txt", "by train\n")

    laptop.run(
        'for note in notes/?.txt; do echo ransom > "$note"; mv "$note" "$note.locked"; done'
    )
    laptop.wait_until(lambda: nas.run("aeorsync ls /notes").stdout.count(".locked") == 6)
    damaged = files(laptop, "notes")
    assert_mentions(page.run("history ."), "Ada (laptop)", "Possible damage")
    assert "0.txt" in page.run("--dry-run")
    assert files(laptop, "notes") == damaged
    page.run("restore .")
    assert files(laptop, "notes") == original
    assert download(nas, "/notes/0.txt") == "note 0"
    assert "by Ada (laptop)" in page.run_inline("--details")

    page.run("--keep-versions")
    assert_mentions(nas.run("aeorsync policies list").stdout, "/notes", "365")
    page.run("snapshots create")
    edit("by bike\n")
    page.run("snapshots restore")
    await_file(laptop, "notes/plan.txt", "by train\n")
    page.run_inline("restore auto-pre-restore")
    await_file(laptop, "notes/plan.txt", "by bike\n")
    page.run("snapshots delete")
    assert "before-the-move" not in nas.run("aeorsync snapshots list").stdout

    page.run("purge /notes/passwords.txt")
    await_file(laptop, "notes/passwords.txt", None)
    assert download(nas, "/notes/passwords.txt --at yesterday") is None
    assert download(nas, "/notes/plan.txt --at yesterday") == "by train\n"
    page.run("--old-versions")
    assert download(nas, "/notes/plan.txt --at yesterday") is None
    assert download(nas, "/notes/plan.txt") == "by bike\n"


def hide_a_folder_from_bo(page: Recipe, laptop: Machine, desktop: Machine) -> None:
    laptop.run("aeorsync users set Bo --enable")
    upload(laptop, "/photos/surprise/cake.jpg", "a cake")
    page.run("--deny /photos/surprise")
    laptop.run(f"aeorsync sync ~/photos {URL}/photos")
    laptop.run("cp -r photos/surprise photos/party")
    laptop.run("rm -r photos/surprise")
    laptop.run(f"aeorsync sync ~/photos {URL}/photos")
    assert download(desktop, "/photos/cat.jpg") is None
    assert download(desktop, "/Bo/essay.txt") == "an essay"
    assert "/photos/party/" in page.run("--deny /photos/party")
    assert download(desktop, "/photos/cat.jpg") == "content"
    assert download(desktop, "/photos/party/cake.jpg") is None


def test_people_and_visitors_get_what_is_shared_with_them_until_it_ends(
    internet: Internet, nas: Machine, laptop: Machine, desktop: Machine
) -> None:
    sign_in_as_ada(nas, laptop)
    for path in ("/Ada/Trip/route.txt", "/photos/cat.jpg"):
        upload(laptop, path, "content")
    page = Recipe(internet, None, "sharing.md", laptop)
    page.replies |= {"Password": "open sesame", "Repeat": "open sesame"}
    inviting = page.invite("--person Bo")
    sign_in(desktop, page.words["CODE"])
    assert inviting.wait() == 0
    assert download(desktop, "/Ada/Trip/route.txt") is None
    inviting = page.invite("--person Cy")
    sign_in(spare := internet.add_machine("spare", "home", "192.168.1.22"), page.words["CODE"])
    assert inviting.wait() == 0
    assert spare.run("aeorsync ls /").stdout.split() == ["Ada/", "Bo/", "photos/"]

    page.run("--edit")
    upload(desktop, "/Ada/Trip/hotel.txt", "booked")
    assert download(desktop, "/Ada/Trip/route.txt") == "content"
    page.run("--stop")
    assert download(desktop, "/Ada/Trip/route.txt") is None
    page.run("--with everyone")
    assert download(desktop, "/photos/cat.jpg") == "content"
    upload(desktop, "/Bo/essay.txt", "an essay")
    page.run("--disable")
    assert download(desktop, "/Bo/essay.txt") is None
    hide_a_folder_from_bo(page, laptop, desktop)

    photo = f"{link_in(page.run('--password'))}/cat.jpg"
    assert desktop.http_status(photo) == 401
    statuses = [desktop.http_status(photo, "open sesame") for _ in range(4)]
    assert statuses == [200, 200, 200, 410]

    laptop.run("aeorsync mkdir /inbox")
    page.words["LINK"] = inbox = link_in(page.run("--upload"))
    desktop.write("scan.pdf", "a scan")
    desktop.write(".curlrc", "insecure\nfail\n")
    page.run_inline("curl -T", "desktop")
    assert download(laptop, "/inbox/scan.pdf") == "a scan"
    assert desktop.http_status(f"{inbox}/scan.pdf") != 200
    assert_mentions(page.run("--list"), "Yearbook", "/inbox")
    page.run("keys revoke")
    page.run_inline("curl -T", "desktop", code=22)

    page.words["LINK"] = link_in(laptop.run("aeorsync share /inbox/scan.pdf --title Scan").stdout)
    laptop.run("aeorsync rm /inbox/scan.pdf")
    upload(laptop, "/inbox/scan.pdf", "another scan")
    desktop.path("scan.pdf").unlink()
    page.run_inline("curl -OJ", "desktop", code=22)
    assert "keys resume" in page.run_inline("aeorsync keys list")
    page.words["NAME"] = "Scan"
    page.run("keys resume")
    page.run_inline("curl -OJ", "desktop")
    assert desktop.read("scan.pdf") == "another scan"

    laptop.run("aeorsync rm /inbox/scan.pdf")
    desktop.path("scan.pdf").unlink()
    page.run_inline("curl -OJ", "desktop", code=22)
    page.words["PATH"] = "/inbox/scan.pdf"
    page.run("restore")
    page.run_inline("curl -OJ", "desktop")
    assert desktop.read("scan.pdf") == "another scan"


@pytest.mark.usefixtures("last_week")
def test_a_private_folder_is_readable_only_with_one_of_its_current_passphrases(
    internet: Internet, nas: Machine, laptop: Machine
) -> None:
    sign_in_as_ada(nas, laptop)
    write_last_week(laptop, "diary", {"2026/may.txt": "dear diary"})
    page = Recipe(internet, None, "private-folders.md", laptop)
    page.replies |= {"assphrase": "my first passphrase"}
    assert "recovery" in page.run("--private").lower()
    nas.path("last-week").unlink()
    assert page.run("cat") == "dear diary"
    assert download(nas, "/diary/2026/may.txt") is None
    upload(laptop, "/diary/2026/may.txt", "a mistake")
    page.run("restore")
    assert download(laptop, "/diary/2026/may.txt") == "dear diary"

    def read_with(passphrase: str, path: str = "/diary/2026/may.txt") -> str | None:
        nas.environment["AEORSYNC_PASSPHRASE"] = passphrase
        return download(nas, path)

    [for_bo] = re.findall(r"^    (\S+)$", page.run("private invite"), re.MULTILINE)
    assert read_with(for_bo) == "dear diary"
    page.replies |= dict.fromkeys(("New passphrase", "Repeat"), "my second passphrase")
    page.run("private passphrase")
    assert read_with("my first passphrase") is None
    assert read_with("my second passphrase") == "dear diary"

    laptop.write("docs/salary.txt", "a secret")
    laptop.run(f"aeorsync sync ~/docs {URL}/docs")
    page.replies["assphrase"] = "my second passphrase"
    page.run("private convert")
    assert nas.http_status(f"{URL}/files/docs/salary.txt", root_key(nas)) != 200
    assert read_with("my second passphrase", "/docs/salary.txt") == "a secret"


def test_search_and_rclone_find_the_files_on_the_server(
    internet: Internet, nas: Machine, laptop: Machine
) -> None:
    rclone = programs.ROOT / ".venv/rclone/bin/rclone"
    if not rclone.exists():
        pytest.skip("needs rclone")
    laptop.path(".bin/rclone").symlink_to(rclone)
    sign_in_as_ada(nas, laptop)
    upload(nas, "/other/copy.txt", "The Annual Report")
    upload(nas, "/notes/plan.txt", "The annual plan")
    upload(nas, "/notes/2026.txt", "The Annual Report")
    laptop.wait_until(
        lambda: laptop.run("aeorsync search report", code=None).stdout.count(".txt") == 2
    )
    results = Recipe(internet, None, "console.md", laptop).run("search")
    assert re.findall(r"\w+\.txt", results) == ["2026.txt"]

    page = Recipe(internet, None, "webdav.md", laptop, {"KEY": root_key(nas)})
    for command in ("rclone config create", "rclone config password", "certificates authority"):
        page.run_inline(command)
    assert laptop.run("rclone --ca-cert ca.pem cat nas:notes/plan.txt").stdout == "The annual plan"


def test_a_mount_shows_the_server_and_keeps_pinned_files_while_offline(
    internet: Internet, nas: Machine, laptop: Machine
) -> None:
    skip_without_fuse()
    sign_in_as_ada(nas, laptop)
    upload(nas, "/photos/2026/cat.jpg", "a cat")
    page = Recipe(internet, None, "files-on-demand.md", laptop)
    mount = page.start("aeorsync mount")
    laptop.wait_until(lambda: laptop.run("test -e photos/2026/cat.jpg", code=None).returncode == 0)
    page.run("mount pin")
    laptop.disconnect()
    assert laptop.run("cat photos/2026/cat.jpg").stdout == "a cat"
    internet.move(laptop, "home", LAPTOP_AT_HOME)
    assert "2026" in laptop.run("aeorsync mount status", code=None).stdout
    page.run("mount unpin")
    assert "photos" in page.await_success("mount status")
    assert "2026" not in page.output.replace(time.strftime("%Y-"), "")
    page.run_inline("fusermount3")
    assert mount.wait() == 0
    page.run("mount forget")
    remains = laptop.path(".local/state/aeorsync/mounts").glob("*/*")
    assert [path.name for path in remains] == ["lock"]
    assert download(nas, "/photos/2026/cat.jpg") == "a cat"
    page.run("--service")
    assert laptop.run("cat photos/2026/cat.jpg").stdout == "a cat"
    page.run("service remove")
    assert laptop.run("ls photos").stdout == ""
    laptop.run("mount -t tmpfs none /srv")
    page.run("--allow-other")
    assert laptop.run("stat -c %a /srv/photos").stdout == "755\n"
    laptop.run("aeorsync service remove /srv/photos")


def test_a_backup_restores_a_node_and_its_devices_follow_it_to_another_machine(
    internet: Internet, nas: Machine, laptop: Machine, desktop: Machine
) -> None:
    for folder in ("backup", "disk"):
        nas.path(f"disks/{folder}").mkdir(parents=True)
    for machine in (nas, desktop):
        machine.run(f"mount --bind {nas.path('disks')} /mnt")
    programs.require("restic")
    for machine in (nas, desktop):
        machine.run(
            "truncate -s 2G ~/usb && mkfs.ext4 -q ~/usb && mount -o loop ~/usb /mnt/backup"
        )
    sign_in_as_ada(nas, laptop)
    nas.aeorsync("invite --person Bo")
    upload(laptop, "/notes/plan.txt", "Sunday's plan")
    nas.write("password", "a few unrelated words")
    words = {"REPOSITORY": f"/mnt/restic -p {nas.path('password')}"}
    page = Recipe(internet, None, "backup.md", nas, words)
    page.run("backup init")
    assert "checked" in page.run("aeorsync status")
    expected = {"/notes/plan.txt": "Monday's plan", "/photos/cat.jpg": "a cat"}
    for path, text in expected.items():
        upload(nas, path, text)
    secret = link_in(nas.run("aeorsync share /photos/cat.jpg").stdout).rpartition("/s/")[2]
    first_version = oldest_version(nas.run("aeorsync history /notes/plan.txt").stdout)
    laptop.run("aeorsync add ~/notes /notes")
    await_file(laptop, "notes/plan.txt", "Monday's plan")
    nas.run("aeorsync service stop node")  # else an automatic run might hold the backup's lock
    page.run("backup run")
    nas.run("aeorsync service start node")
    page.run("backup-test")
    assert {f"/{name}": text for name, text in files(nas, "backup-test").items()} == expected
    assert "cat.jpg" in page.run("backup ls")
    page.run("backup get")
    assert nas.path("cat-from-backup.jpg").read_text() == "a cat"
    page.run("flock")
    expected["/notes/later.txt"] = "after the backup"
    laptop.write("notes/later.txt", "after the backup")
    nas.wait_until(lambda: download(nas, "/notes/later.txt"))
    nas.run(f"aeorsync service stop node && rm -r {DATA}")
    nas.disconnect()

    def compare() -> None:
        await_node(desktop)
        assert {path: download(desktop, path) for path in expected} == expected
        assert download(desktop, f"/notes/plan.txt --version {first_version}") == "Sunday's plan"
        assert_mentions(desktop.run("aeorsync users list").stdout, "Ada", "Bo")
        assert desktop.http_status(f"https://localhost:6830/s/{secret}") == 200
        assert download(laptop, "/photos/cat.jpg") == "a cat"

    desktop.run(page.inline("restore latest"))
    desktop.run("cp -a ~/old/mnt/backup/aeorsync /mnt/backup; mount -o remount,ro /mnt/backup")
    restoring = desktop.open_window(page.take("backup restore").text, page.replies)
    assert restoring.wait() == 0, restoring.output
    assert_mentions(restoring.output, "passwords", "Bo", "laptop", "/photos/cat.jpg")
    desktop.run("mount -o remount,rw /mnt/backup")
    desktop.run(page.take("backup init").text)
    laptop.run("aeorsync service start")
    desktop.wait_until(lambda: download(desktop, "/notes/later.txt"))
    compare()

    desktop.run(page.take("move --to").text)
    compare()
    upload(desktop, "/notes/plan.txt", "Friday's plan")
    await_file(laptop, "notes/plan.txt", "Friday's plan")
    assert str(desktop.path(DATA).readlink()) == "/mnt/disk/aeorsync"
    assert '"is_automatic":true' in desktop.run(f"cat {DATA}/backup.json").stdout
    assert "moved" in desktop.run(f"aeorsync start -D {DATA}.old-*", code=5).stderr


def test_an_administrator_frees_disk_space_and_replaces_a_lost_root_key(
    internet: Internet, nas: Machine, laptop: Machine
) -> None:
    sign_in_as_ada(nas, laptop)
    upload(nas, "/notes/plan.txt", "the plan")
    nas.path("film.mp4").write_bytes(seeded_bytes(5_000_000))
    nas.run("aeorsync put film.mp4 /videos/old/film.mp4")
    page = Recipe(internet, None, "troubleshooting.md", nas, {"DATA": DATA})
    assert "nas" in page.run("aeorsync status")
    assert "nas" in page.run("cluster status")
    laptop.run("aeorsync cluster status")
    assert "videos" in page.run("du /")
    page.run("service stop")
    before = int(nas.run(f"du -sb {DATA}").stdout.split()[0])
    page.run("gc")
    assert int(nas.run(f"du -sb {DATA}").stdout.split()[0]) < before - 4_000_000
    page.run("service start")
    await_node(nas)

    lost = root_key(nas)
    output = page.run("emergency-reset")
    assert root_key(nas) in output
    page.run("service start")
    await_node(nas)
    assert nas.http_status(f"{URL}/files/notes/plan.txt", lost) == 401
    page.replies["API key"] = root_key(nas)
    page.run("login")
    assert download(nas, "/notes/plan.txt") == "the plan"
    assert download(laptop, "/notes/plan.txt") is None
    sign_in_as_ada(nas, laptop)
    assert download(laptop, "/notes/plan.txt") == "the plan"


def test_nodes_start_join_and_leave_by_hand(
    internet: Internet, nas: Machine, desktop: Machine
) -> None:
    spare = internet.add_machine("spare", "home", "192.168.1.22")
    internet.set_dns_name("spare.local", "192.168.1.22")
    page = Recipe(internet, "Start a node manually", "../reference/running.md", desktop)
    node = page.start("aeorsync start")
    desktop.wait_until(lambda: "/console/" in node.output)
    await_node(desktop, "http://localhost:6830")
    page.run("login")
    upload(desktop, "/from-desktop.txt", "desktop")

    nas.aeorsync("invite --person Ada --admin")
    upload(nas, "/from-nas.txt", "nas")
    key = root_key(nas)
    page = Recipe(internet, "Join a cluster", "../reference/running.md", desktop)
    inviting = page.invite("invite --node")
    page.start("--join")
    assert inviting.wait() == 0
    spare.wait_until(
        lambda: spare.http_status("https://localhost:6830/files/from-nas.txt", key) == 200
    )
    # The NAS learns the new node's name when it connects back, a moment later.
    nas.wait_until(lambda: "spare" in nas.run("aeorsync cluster status", code=None).stdout)

    page.replies |= {"Root key": key}
    page.run_inline("cluster join")
    nas.wait_until(lambda: download(nas, "/from-desktop.txt") == "desktop")

    page = Recipe(internet, "Remove a node from another machine", "../reference/running.md", nas)
    page.replies |= {"Root key": key, "API key": key}
    assert "can be shut down" in page.run("cluster leave")
    spare.power_off()
    assert download(nas, "/from-desktop.txt") == "desktop"


def test_after_a_theft_one_command_shuts_the_thief_out_and_the_laptop_keeps_working(
    internet: Internet, nas: Machine, laptop: Machine
) -> None:
    sign_in_as_ada(nas, laptop)
    upload(laptop, "/plan.txt", "the plan")
    spare = internet.add_machine("spare", "home", "192.168.1.22")
    joining = Recipe(internet, "Add a server", "servers.md", nas)
    joining.invite("invite --node")
    joining.run("accept")
    nas.wait_until(lambda: "spare" in nas.run("aeorsync cluster status", code=None).stdout)
    stolen_key = root_key(nas)
    spare.power_off()

    page = Recipe(internet, None, "stolen.md", nas)
    page.replies = {"in your hands? [y/N]": "n", "signing key? [y/N]": "y"}
    assert_mentions(page.run("key rotate"), "membership of spare", "this node: has the new key")
    assert "may still open" not in page.run("status")
    assert nas.http_status("https://localhost:6830/files/plan.txt", stolen_key) == 401
    assert download(laptop, "/plan.txt") == "the plan"


def add_server(machine: Machine, *, invited_by: Machine) -> None:
    invitation = invited_by.open_window("aeorsync invite --node", {})
    invited_by.wait_until(lambda: "aeorsync accept" in invitation.output)
    [accept] = re.findall(r"aeorsync accept \S+ \S+", invitation.output)
    machine.run(accept)


def test_any_server_can_replace_the_key_and_the_others_need_no_key_to_log_in_again(
    internet: Internet, nas: Machine, laptop: Machine
) -> None:
    sign_in_as_ada(nas, laptop)
    attic = internet.add_machine("attic", "home", "192.168.1.22")
    stolen = internet.add_machine("stolen", "home", "192.168.1.23")
    add_server(attic, invited_by=nas)
    add_server(stolen, invited_by=nas)
    attic.wait_until(lambda: "stolen" in attic.run("aeorsync cluster status", code=None).stdout)
    stolen_key = root_key(stolen)
    stolen.power_off()

    for sender, other, choice in (
        (attic, nas, "--keep nas --lost stolen"),
        (nas, attic, "--keep attic"),
    ):
        sender.run(f"aeorsync key rotate {choice} --yes")
        sender.run("aeorsync status")
        other.run(f"aeorsync backup init ~/backup-{sender.name} --same-disk")
        login = "aeorsync login https://localhost:6830"
        for command in ("status", "invite --node", "invite --person Bo", "cluster leave --remove"):
            assert_mentions(other.run(f"aeorsync {command}", code=Exit.NODE_REFUSED).stderr, login)
        terminal = other.open_window(login, {})
        other.wait_until(lambda shown=terminal: "logged in" in shown.output)
        for server in (sender, other):
            server.run("aeorsync status")
            assert server.http_status("https://localhost:6830/files/", stolen_key) == 401
    add_server(internet.add_machine("office", "home", "192.168.1.24"), invited_by=attic)
    attic.run("aeorsync cluster leave --remove --yes")


def test_the_printed_steps_carry_the_key_from_a_restored_server(
    internet: Internet, nas: Machine, laptop: Machine
) -> None:
    sign_in_as_ada(nas, laptop)
    office = internet.add_machine("office", "home", "192.168.1.22")
    add_server(office, invited_by=nas)
    stolen_key = root_key(nas)
    nas.run("aeorsync backup init ~/backup --same-disk")
    nas.run("aeorsync service stop node")
    nas.run("rm -r ~/.local/share/aeorsync")
    nas.run("aeorsync backup restore ~/backup --yes")

    said = nas.run("aeorsync key rotate --keep office --yes", code=Exit.PROBLEMS)
    export, *steps = re.findall(r"(?m)^ +(aeorsync .*)$", said.stderr)
    nas.run(export)
    office.write("new.key", nas.read("new.key") or "")
    for step in steps:
        assert office.open_window(step, {"[y/N]": "y"}).wait() == 0
    nas.wait_until(lambda: "may still open" not in nas.run("aeorsync status", code=None).stdout)
    assert office.http_status("https://localhost:6830/files/", stolen_key) == 401
    office.run("aeorsync login")
    office.run("aeorsync status")


def test_an_administrator_gets_all_files_out_of_a_node(
    internet: Internet, nas: Machine, laptop: Machine
) -> None:
    sign_in_as_ada(nas, laptop)
    stored = {"Ada/plan.txt": "by train", "Bo/Photos/list.txt": "a list"}
    for path, text in stored.items():
        upload(laptop, f"/{path}", text)
    Recipe(internet, "Take your files with you", "install.md", laptop).run("get")
    assert files(laptop, "all-files") == stored


def test_a_new_installation_passes_its_checks_and_prints_a_link_to_the_console(
    internet: Internet, laptop: Machine
) -> None:
    node = laptop.open_window("aeorsync start", {})
    laptop.wait_until(lambda: "/console/" in node.output)
    [link] = re.findall(r"http://\S+/console/\S*", node.output)
    laptop.wait_until(lambda: laptop.http_status(link) == 200)

    laptop.path("notes").mkdir()
    page = Recipe(internet, "Check your machine", "install.md", laptop, {"FOLDER": "~/notes"})
    page.run("check-system")
    assert list(laptop.path("notes").iterdir()) == []


def test_files_on_the_server_are_stored_once_or_uploaded_in_parts(
    internet: Internet, nas: Machine, laptop: Machine
) -> None:
    programs.require("mkfs.btrfs")
    nas.run("truncate -s 400M image && mkfs.btrfs -q image && mkdir disk")
    nas.run("mount -o loop image disk && mkdir -p disk/Media/Films Media")
    nas.run("mount --bind disk/Media Media")
    nas.path("film.mkv").write_bytes(seeded_bytes(3_000_000))
    nas.run("cp film.mkv Media/Films")
    invitation = nas.aeorsync("invite --person Ada --admin -D ~/disk/data")
    sign_in(laptop, invitation["code"])
    # The server's own commands reach it by its address in the home network.
    sign_in(nas, nas.aeorsync("invite --person Ada")["code"])
    page = Recipe(internet, None, "existing-files.md", nas)
    page.replies["Store the files once?"] = ""
    [promised] = re.findall(r"```text\n(These files.*)", section(None, "existing-files.md"))
    assert_mentions(page.run("add"), "format 4", promised)
    nas.run("cat film.mkv > Media/Films/film.mkv")
    assert "stored once" in page.run("status")
    assert promised in page.run("add")
    assert "shared" in nas.run("filefrag -sv Media/Films/film.mkv").stdout
    page.run("put")

    laptop.write("notes/plan.txt", "the plan")
    output = laptop.run("aeorsync add ~/notes --no-service")
    assert not re.search("copy|once|format", output.stdout + output.stderr)
