"""The tutorial in `docs/guide/household.md` works as printed, and needs no technical concept."""

import json
import os
import re

from tests.support.messages import assert_mentions
from tests.support.networks.household import NAS
from tests.support.networks.internet import Internet
from tests.support.networks.machine import Machine
from tests.support.networks.recipes import Recipe, parse_steps, section

URL = "https://nas.local:6830"
PASSWORDS = "correct horse battery", "another long password"
SHARED = "aeorsync/Shared with me"
TRIP = "Ada/Documents/Trip"


def add_server(internet: Internet) -> Machine:
    """Add ``nas``, with a second disk at ``/mnt/backup``."""
    nas = internet.add_machine("nas", "home", NAS)
    internet.set_dns_name("nas.local", NAS)
    nas.path("disks/backup").mkdir(parents=True)
    nas.run(f"mount --bind {nas.path('disks')} /mnt")
    nas.run("truncate -s 2G ~/usb && mkfs.ext4 -q ~/usb && mount -o loop ~/usb /mnt/backup")
    return nas


def test_a_household_follows_the_tutorial(internet: Internet) -> None:
    nas = add_server(internet)
    laptop, notebook, spare, phone = (
        internet.add_machine(name, "home", f"192.168.1.{number}")
        for number, name in enumerate(("laptop", "notebook", "spare", "phone"), 20)
    )
    for machine in internet.machines.values():
        machine.environment["COLUMNS"] = "80"
    recipe = Recipe(internet, None, "household.md", laptop)
    recipe.replies |= {"[Y/n]": "y", "assword": PASSWORDS[0], "or a code": "Ada"}
    invitations = []

    def follow(heading: str) -> Recipe:
        for step in parse_steps(section(heading, "household.md")):
            assert recipe.remaining[0] == step
            if "invite" in step.text:
                invitations.append(recipe.invite(step.text))
            else:
                recipe.run(step.text)
        return recipe

    def browse(url: str, **body: str) -> int:
        data = f"-H 'Origin: {URL}' -d '{json.dumps(body)}'" if body else ""
        curl = f"curl -sk -b jar -c jar -o /dev/null -w '%{{http_code}}' {data} '{url}'"
        return int(phone.run(curl).stdout)

    laptop.write("Documents/diary.txt", "dear diary")
    laptop.write("Documents/Trip/route.txt", "north")
    notebook.write("School/essay.txt", "an essay")
    for photo in (
        nas.write("Photos/beach.jpg", "sand"),
        notebook.write("Photos/hill.jpg", "grass"),
    ):
        os.utime(photo, (1e9, 1e9))
    follow("The first person")
    follow("A second person")
    link = re.findall(r"https://\S+/s/\S+", follow("Share a folder").output)[0]
    notebook.wait_until(lambda: notebook.read(f"{SHARED}/{TRIP}/route.txt") == "north")
    notebook.write(f"{SHARED}/{TRIP}/hotel.txt", "booked")
    laptop.wait_until(lambda: laptop.read("Documents/Trip/hotel.txt") == "booked")
    assert browse(f"{link}/hotel.txt") == 200
    assert not laptop.path("aeorsync/Documents").exists()

    assert "second copy" in recipe.run("add ~/Photos")
    assert "/Photos is shared with you" in recipe.run("add ~/Photos")
    assert notebook.read("Photos/beach.jpg") == "sand"
    laptop.wait_until(lambda: laptop.read(f"{SHARED}/Photos/hill.jpg"))
    recipe.run("remove")
    nas.wait_until(lambda: nas.read("Photos/hill.jpg") == "grass")
    assert not laptop.path(f"{SHARED}/Photos").exists()
    assert not notebook.path(f"{SHARED}/Photos").exists()

    assert_mentions(follow("Make a backup").output, "beach.jpg", "hill.jpg")

    assert browse(f"{URL}/console/session", link=follow("Another device").words["CODE"]) == 200
    assert spare.read("aeorsync/Documents/diary.txt") == "dear diary"
    files = "Bo/School/essay.txt", "Photos/beach.jpg", "Ada/Documents/diary.txt"
    assert [browse(f"{URL}/files/{file}") for file in files] == [200, 200, 404]

    invitations.append(recipe.invite("invite"))
    recipe.replies |= {"or a code": recipe.words["CODE"], "assword": PASSWORDS[1]}
    assert "Keep your files" not in recipe.run("login")
    sessions = [
        browse(f"{URL}/console/session", username="Bo", password=password)
        for password in PASSWORDS
    ]
    assert sessions == [401, 200]
    assert [window.wait() for window in invitations] == [0] * 4

    follow("A lost laptop")
    assert laptop.run("aeorsync ls /Ada", code=None).returncode != 0
    assert browse(f"{link}/hotel.txt") != 200
    assert browse(f"{URL}/files/{TRIP}/hotel.txt") == 200

    follow("Stop sharing")
    assert browse(f"{URL}/files/{TRIP}/hotel.txt") == 404
    notebook.write("aeorsync/notes.txt", "notes")
    notebook.wait_until(lambda: browse(f"{URL}/files/Bo/notes.txt") == 200)
    assert notebook.read(f"{SHARED}/{TRIP}/route.txt") == "north"

    page = section(None, "household.md")
    screens = "\n".join([recipe.transcript, *(window.output for window in invitations)])
    for question in re.findall(r"(?m)^    (?!\w+\$)(.*)", page):
        assert question.replace("7-river-lamp", recipe.words["CODE"]) in screens
    assert re.findall(r"(?im)^.*\b(?:key|rule|grant|profile)s?\b.*$", page + screens) == []
