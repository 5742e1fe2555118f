"""The server of ``docker/compose.yaml`` is set up with the commands that the Reference shows.

No container engine is involved. A machine of the test bed stands for the host, whose network the
container uses. Folders stand for the volumes, and the commands get the container's environment.
"""

import json
import re
from typing import Final

import yaml

from tests.support.checkout import ROOT
from tests.support.networks.household import LAPTOP_AT_HOME, NAS
from tests.support.networks.internet import Internet
from tests.support.networks.recipes import parse_steps, section

EXEC: Final = "docker compose exec server "


def test_the_compose_server_invites_a_laptop_and_backs_up_its_files(internet: Internet) -> None:
    service = yaml.safe_load((ROOT / "docker/compose.yaml").read_text())["services"]["server"]
    assert service["network_mode"] == "host"
    assert [volume.rpartition(":")[2] for volume in service["volumes"]] == ["/data", "/backup"]
    image = (ROOT / "Containerfile").read_text()
    assert "--home-dir /data" in image
    assert "WORKDIR /data" in image  # so the machine's home folder stands for /data
    entrypoint, arguments = map(json.loads, re.findall(r"(?m)^(?:ENTRYPOINT|CMD) (.*)", image))
    page = section("With Docker Compose", "../reference/running.md")
    steps = parse_steps(page)
    login, invite, backup = (step.text.removeprefix(EXEC) for step in steps if EXEC in step.text)

    internet.set_dns_name("nas.local", NAS)
    nas = internet.add_machine("nas", "home", NAS)
    laptop = internet.add_machine("laptop", "home", LAPTOP_AT_HOME)
    nas.environment |= service["environment"]
    for program in ("systemctl", "loginctl", "journalctl"):  # the image has no service manager
        nas.write(f".bin/{program}", "#!/bin/sh\nexit 127\n")
    nas.run("mkdir disk backup; mount --bind disk backup")

    def start() -> int:
        job = nas.start(" ".join([*entrypoint, *arguments, "| cat"]), "container")
        nas.wait_until(lambda: nas.run(service["healthcheck"]["test"], code=None).returncode == 0)
        return job

    assert nas.run(service["healthcheck"]["test"], code=None).returncode != 0
    container = start()
    nas.wait_until(lambda: "aeor_k_" in nas.log("container"))
    [key] = re.findall(r"aeor_k_\w+", nas.log("container"))
    replies = {"[y/N]": "y", "Name": "", "Root key": key, "API key": key}
    signing_in = nas.open_window(login, replies)
    assert signing_in.wait() == 0, signing_in.output
    inviting = nas.open_window(invite, {"[y/N]": "y"})
    nas.wait_until(lambda: "aeorsync accept" in inviting.output)
    [accept] = re.findall(r"aeorsync accept .*", inviting.output)
    assert "accept nas.local " in accept
    laptop.run(accept)
    assert inviting.wait() == 0, inviting.output
    laptop.write("aeorsync/plan.txt", "the plan")
    nas.wait_until(lambda: nas.run("aeorsync cat /Ada/plan.txt", code=None).stdout == "the plan")

    nas.run(backup.replace("/backup", "~/backup --same-disk"))  # the test bed has only one disk
    assert nas.run("aeorsync backup get ~/backup /Ada/plan.txt -o -").stdout == "the plan"

    nas.kill(container)
    container = start()
    assert nas.aeorsync("invite --person Ada --existing")["code"]
    assert not nas.path(".local/share/aeorsync").exists()  # no second node was set up

    nas.kill(container)
    nas.run("rm -r data.aeorsync")
    [restore] = re.findall(r"run --rm server (backup restore .*?)`", page)
    restore = restore.replace(" /backup", " ~/backup").replace(" /data/", " ~/")
    restoring = nas.open_window(f"aeorsync {restore}", replies)
    assert restoring.wait() == 0, restoring.output
    start()
    assert nas.run("aeorsync cat /Ada/plan.txt").stdout == "the plan"
