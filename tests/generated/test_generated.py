"""The document of the API is good for what people do with it: have clients made, and use them."""

import os
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Final

import pytest

from tests.support.nodes.processes import NodeProcess

HERE: Final = Path(__file__).parent
TOOLS: Final = HERE.parents[1] / ".venv/generators"
MODULES: Final = TOOLS / "node_modules"


@pytest.fixture
def node(tmp_path: Path) -> Iterator[NodeProcess]:
    """An empty node, whose document lies in the folder of the test."""
    with NodeProcess(tmp_path / "node") as process:
        with process.client() as client:
            document = client.get("/openapi.json").raise_for_status().content
        (tmp_path / "openapi.json").write_bytes(document)
        yield process


def run(folder: Path, *command: object, imports: Path | None = None) -> str:
    """What a program says that has to succeed."""
    done = subprocess.run(
        [str(part) for part in command],
        cwd=folder,
        env={**os.environ, "PYTHONPATH": str(imports or TOOLS / "python")},
        capture_output=True,
        text=True,
        timeout=200,
        check=False,
    )
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout + done.stderr


def test_a_python_client_can_be_made_and_does_a_days_work(
    node: NodeProcess, tmp_path: Path
) -> None:
    run(tmp_path, sys.executable, "-m", "openapi_spec_validator", "openapi.json")
    generate = ["-m", "openapi_python_client", "generate", "--meta", "none"]
    where = ["--path", "openapi.json", "--output-path", "made/aeorsync_api"]
    told = run(tmp_path, sys.executable, *generate, *where)
    # It passes over what it does not understand; that may only be what is in frames of ours.
    assert "Unable to parse" not in told
    lost = [line for line in told.splitlines() if "will not be generated" in line]
    assert all("/blobs/" in line or "/sync/offer" in line for line in lost), lost
    run(tmp_path, sys.executable, HERE / "day.py", node.url, node.key, imports=tmp_path / "made")


def test_a_typescript_client_can_be_made_and_does_a_days_work(
    node: NodeProcess, tmp_path: Path
) -> None:
    for name in ("day.ts", "package.json", "tsconfig.json"):
        (tmp_path / name).write_bytes((HERE / name).read_bytes())
    (tmp_path / "node_modules").symlink_to(MODULES)
    run(
        tmp_path,
        "node",
        MODULES / "openapi-typescript/bin/cli.js",
        "openapi.json",
        "-o",
        "api.ts",
    )
    run(tmp_path, "node", MODULES / "typescript/bin/tsc", "-p", ".")
    run(tmp_path, "node", "day.ts", node.url, node.key)
