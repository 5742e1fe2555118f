import json
from pathlib import Path

import pytest
from blake3 import blake3
from typer.testing import CliRunner

from aeorsync.cli.files.hashes import commands
from aeorsync.config.values import CommandError


def test_hash_prints_the_blake3_hash_of_each_file(tmp_path: Path) -> None:
    long, empty = tmp_path / "long", tmp_path / "empty"
    long.write_bytes(b"x" * 3_000_000)
    empty.touch()
    output = CliRunner().invoke(commands, [str(long), str(empty), "--json"])
    assert [item["blake3"] for item in json.loads(output.stdout)["items"]] == [
        blake3(b"x" * 3_000_000).hexdigest(),
        blake3(b"").hexdigest(),
    ]


def test_the_file_name_is_escaped_and_printed_after_its_hash(tmp_path: Path) -> None:
    odd = tmp_path / "[red]a\nb"
    odd.write_bytes(b"a")
    output = CliRunner(env={"COLUMNS": "400"}).invoke(commands, [str(odd)])
    assert output.stdout.startswith(f"{blake3(b'a').hexdigest()}  ")
    assert "[red]a" in output.stdout
    assert output.stdout.count("\n") == 1


@pytest.mark.parametrize(("name", "code"), [("missing", 12), (".", 1)])
def test_a_missing_path_or_a_directory_is_refused_by_name(
    tmp_path: Path, name: str, code: int
) -> None:
    output = CliRunner().invoke(commands, [str(tmp_path / name)])
    assert isinstance(output.exception, CommandError)
    assert output.exception.exit_code == code
    assert str(tmp_path) in output.exception.message
