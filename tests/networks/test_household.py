"""The tutorial in `docs/guide/household.md` works as printed, and needs no technical concept."""

import json
import re

from tests.support.checkout import ROOT
from tests.support.networks.household import NAS
from tests.support.networks.internet import Internet
from tests.support.networks.recipes import Recipe, parse_steps, section

URL = "https://nas.local:6830"
PASSWORDS = {"PASSWORD": "correct horse battery", "NEW_PASSWORD": "another long password"}


def test_a_household_follows_the_tutorial(internet: Internet) -> None:
    internet.add_machine("nas", "home", NAS)
    internet.set_dns_name("nas.local", NAS)
    laptop, desktop, spare, phone = (
        internet.add_machine(name, "home", f"192.168.1.{number}")
        for number, name in enumerate(("laptop", "desktop", "spare", "phone"), 20)
    )
    recipe = Recipe(internet, None, "household.md", words=PASSWORDS)

    def follow(heading: str) -> Recipe:
        for step in parse_steps(section(heading, "household.md")):
            assert recipe.remaining[0] == step
            recipe.run(step.text)
        return recipe

    def browse(url: str, **body: str) -> int:
        data = f"-H 'Origin: {URL}' -d '{json.dumps(body)}'" if body else ""
        curl = f"curl -sk -b jar -c jar -o /dev/null -w '%{{http_code}}' {data} '{url}'"
        return int(phone.run(curl).stdout)

    laptop.write("Documents/diary.txt", "dear diary")
    laptop.write("Trip/route.txt", "north")
    desktop.write("School/essay.txt", "an essay")
    follow("The first person")
    follow("A second person")
    link = re.findall(r"https://\S+/s/\S+", follow("A second folder").output)[0]
    assert desktop.read("Trip/route.txt") == "north"

    assert browse(f"{URL}/console/session", link=follow("A phone").words["CODE"]) == 200
    files = "Bo/School/essay.txt", "Ada/Trip/route.txt", "Ada/Documents/diary.txt"
    assert [browse(f"{URL}/files/{file}") for file in files] == [200, 200, 404]

    follow("A rename")
    desktop.write("Trip/hotel.txt", "booked")
    desktop.wait_until(lambda: laptop.read("Trip/hotel.txt") == "booked")
    assert browse(f"{URL}/files/Ada/Norway/hotel.txt") == browse(f"{link}/hotel.txt") == 200

    follow("A lost password")
    sessions = [
        browse(f"{URL}/console/session", username="Bo", password=PASSWORDS[word])
        for word in PASSWORDS
    ]
    assert sessions == [401, 200]

    follow("A lost laptop")
    assert spare.read("Documents/diary.txt") == "dear diary"
    assert laptop.run("aeorsync ls /Ada", code=None).returncode != 0
    assert browse(f"{link}/hotel.txt") != 200
    assert browse(f"{URL}/files/Ada/Norway/hotel.txt") == 200

    follow("Stop sharing")
    assert browse(f"{URL}/files/Ada/Norway/hotel.txt") == 404
    desktop.write("School/notes.txt", "notes")
    desktop.wait_until(lambda: browse(f"{URL}/files/Bo/School/notes.txt") == 200)
    assert desktop.read("Trip/route.txt") == "north"

    text = "\n".join([(ROOT / "docs/guide/household.md").read_text(), recipe.transcript])
    assert re.findall(r"(?im)^.*\b(?:key|rule|grant|profile)s?\b.*$", text) == []
