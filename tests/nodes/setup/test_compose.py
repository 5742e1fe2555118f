"""The nodes of ``compose.yaml`` form one cluster from their environment alone."""

import os
import re
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import yaml

from tests.support.loopback.ports import free_port
from tests.support.nodes.processes import NodeProcess, is_active, root_of, wait_until
from tests.support.storage.backups import back_up, read_files, write_files

ROOT = Path(__file__).parents[3]
SERVICES: dict[str, Any] = yaml.safe_load((ROOT / "compose.yaml").read_text())["services"]


def test_each_node_listens_on_the_port_that_its_peers_are_given() -> None:
    for name, service in SERVICES.items():
        environment = service["environment"]
        port = environment["AEORSYNC_PORT"]
        assert service["hostname"] == name
        assert f"http://{name}:{port}" in environment["AEORSYNC_PEERS"].split(",")
        assert service["ports"] == [f"127.0.0.1:{port}:{port}"]


def test_all_files_that_the_containerfile_copies_exist() -> None:
    text = (ROOT / "Containerfile").read_text()
    copied = [
        name
        for line in re.findall(r"^COPY (?!--from)(.*) ", text, re.MULTILINE)
        for name in line.split()
    ]
    assert copied
    assert [name for name in copied if "[" not in name and not (ROOT / name).exists()] == []


def test_the_manual_restores_into_the_folder_that_a_container_starts_from(tmp_path: Path) -> None:
    (volume := tmp_path / "volume").mkdir()
    back_up(write_files(tmp_path / "lost", {"/tax.pdf": b"tax"}), tmp_path / "usb")
    environment = {"HOME": str(volume), "XDG_DATA_HOME": str(volume / ".local/share")}
    page = (ROOT / "docs/reference/running.md").read_text()
    [recipe] = re.findall(r"`docker run .* aeorsync (backup restore .*?)`", page)
    words = (
        recipe.replace("/backup", str(tmp_path / "usb")).replace(" /data", f" {volume}").split()
    )
    command = [sys.executable, "-m", "aeorsync", *words, "--yes"]
    subprocess.run(command, cwd=volume, env=os.environ | environment, check=True)
    assert read_files(volume / "data.aeorsync") == {"/tax.pdf": b"tax"}


def test_nodes_started_concurrently_form_one_cluster_that_survives_a_restart(
    tmp_path: Path,
) -> None:
    ports = {name: free_port() for name in SERVICES}

    def start(name: str) -> NodeProcess:
        given = {key: str(value) for key, value in SERVICES[name]["environment"].items()}
        del given["AEORSYNC_PORT"]
        for other, port in ports.items():
            known = f"http://{other}:{SERVICES[other]['environment']['AEORSYNC_PORT']}"
            given["AEORSYNC_PEERS"] = given["AEORSYNC_PEERS"].replace(
                known, f"http://127.0.0.1:{port}"
            )
        given["AEORSYNC_AUTH"] = given["AEORSYNC_AUTH"].replace("/keys", str(tmp_path))
        return NodeProcess(tmp_path / name, port=ports[name], **given)

    with ExitStack() as stack, ThreadPoolExecutor() as pool:
        nodes = [stack.enter_context(node) for node in pool.map(start, SERVICES)]
        [key] = {node.key for node in nodes} - {None}
        for node in nodes:
            node.key = key
            node.put(f"/{node.port}", b"x")
        wait_until(lambda: all(map(is_active, nodes)) and len(set(map(root_of, nodes))) == 1)
        first, *others = nodes
        assert first.stop() == 0
        others[0].put("/meanwhile", b"y")
        first.start()
        wait_until(lambda: all(map(is_active, nodes)) and len(set(map(root_of, nodes))) == 1)
