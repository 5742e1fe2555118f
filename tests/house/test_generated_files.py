"""The files that ``./scripts/fix`` generates are up to date."""

import subprocess
import sys

import pytest

from tests.support.checkout import ROOT


@pytest.mark.parametrize("tool", ["generated_docs", "console_texts"])
def test_the_output_of_a_generator_is_up_to_date(tool: str) -> None:
    command = [sys.executable, "-m", f"tools.{tool}", "--check"]
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    assert (done.returncode, done.stderr) == (0, "")
