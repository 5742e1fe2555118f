"""mypy checks the field names of a decoded response against the server's struct."""

import re
import subprocess
import sys
import tomllib
from pathlib import Path

from aeorsync.remote.admin import JsonOf

ROOT = Path(__file__).parents[2]
PEER = """\
import uuid, msgspec
class Peer(msgspec.Struct):
    id: uuid.UUID
    paths: tuple[str, ...] | msgspec.UnsetType = msgspec.UNSET
"""
STATUS = """\
import msgspec, peer
class Status(msgspec.Struct):
    peers: list[peer.Peer]
"""
COMMAND = f"""\
from {JsonOf.__module__} import {JsonOf.__name__}
from status import Status
def show(reply: {JsonOf.__name__}[Status]) -> None:
    reply["peers"][0]["id"].lower()
    reply["peers"][0]["paths"].append("/a")
    reply["pears"]
    reply.get("pears")
"""


def rejected_lines(project: Path) -> set[int]:
    command = [sys.executable, "-m", "mypy", "command.py"]
    done = subprocess.run(command, cwd=project, capture_output=True, text=True, check=False)
    return {
        int(line) for line in re.findall(r"^command.py:(\d+): error", done.stdout, re.MULTILINE)
    }


def test_mypy_rejects_misspelled_and_renamed_fields_of_a_response(tmp_path: Path) -> None:
    settings = tomllib.loads((ROOT / "pyproject.toml").read_text("utf-8"))["tool"]["mypy"]
    plugins = ",".join(str(ROOT / path) for path in settings["plugins"])
    # Checking the real module would also check the HTTP client, which takes much longer.
    files = {
        f"{JsonOf.__module__.replace('.', '/')}.py": f"class {JsonOf.__name__}: ...",
        "mypy.ini": f"[mypy]\nplugins = {plugins}\n",
        "aeorsync/__init__.py": "",
        "peer.py": PEER,
        "status.py": STATUS,
        "command.py": COMMAND,
    }
    for name, text in files.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text, "utf-8")
    assert rejected_lines(tmp_path) == {6, 7}
    (tmp_path / "peer.py").write_text(PEER.replace(" id:", " node_id:"), "utf-8")
    assert rejected_lines(tmp_path) == {4, 6, 7}, "the cache hid a change of a nested struct"
