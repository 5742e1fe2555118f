"""The current client keeps syncing a stored home (folder ledger 6)."""

import subprocess
import sys

from tests.samples.opening import run, settle_in
from tests.support.nodes.processes import NodeProcess
from tests.support.storage.samples import Sample, of_kind

pytestmark = of_kind("home")


def test_a_home_continues_and_refuses_a_plain_sync(sample: Sample, node: NodeProcess) -> None:
    folder, config = sample.path / "folders/home", sample.path / "home.toml"
    settle_in(sample, folder, node.url)
    command = [sys.executable, "-m", "aeorsync", "sync", str(folder), f"{node.url}/Bo", "--json"]
    direct = subprocess.run(
        command, env=sample.environment, capture_output=True, text=True, check=False
    )
    assert "this folder is a home" in direct.stdout + direct.stderr

    config.write_text(f'[[sync]]\nlocal = "{folder}"\nremote = "{node.url}/Bo"\nhome = true\n')
    (folder / "Shared with me/Trip/second.txt").write_text("edited")
    run(sample, "sync", "--all", "--config", str(config))
    assert node.read("/Trip/second.txt") == b"edited"
    assert node.read("/Bo/Shared with me/Trip/second.txt") is None
    assert sorted(file.name for file in folder.rglob("*.txt")) == ["diary.txt", "second.txt"]
