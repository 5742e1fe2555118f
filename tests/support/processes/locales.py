"""Builds locales with other languages and legacy encodings."""

import subprocess
from pathlib import Path

import pytest


def locale(folder: Path, language: str, charmap: str) -> dict[str, str]:
    """Compile a locale and return the environment that selects it.

    The environment turns off UTF-8 mode, in which Python would ignore the locale's encoding.

    Raises:
        Skipped: The locale sources are not installed.
    """
    name = f"{language}.{charmap}"
    make = ["localedef", "-i", language, "-f", charmap, str(folder / name)]
    try:
        done = subprocess.run(make, capture_output=True, check=False)
    except FileNotFoundError:
        pytest.skip("needs localedef")
    if done.returncode:
        pytest.skip(f"needs the sources of the locale {name}")
    return {"LOCPATH": str(folder), "LANG": name, "LC_ALL": "", "PYTHONUTF8": "0"}
