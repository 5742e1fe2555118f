"""Reads a TOML file of settings; errors name the file and the reason."""

import re
from pathlib import Path
from typing import Final

from aeorsync.config.values import BACKSLASH_HINT, config_error
from aeorsync.core.text import decode_text
from aeorsync.errors import BadRequestError
from aeorsync.system import files

FILE_MAX_BYTES: Final = 1 << 20
_UNESCAPED_WINDOWS_PATH: Final = r'"[A-Za-z]:\\[^\\]'


def read(path: Path) -> dict[str, object]:
    """Return the contents of a TOML file."""
    import tomllib  # noqa: PLC0415  # slow to import, and often not needed

    try:
        with files.open_reader(path) as file:
            body = file.read(FILE_MAX_BYTES + 1)
    except OSError as error:
        raise config_error(
            f"cannot read the settings in {str(path)!r}: {error.strerror}"
        ) from error
    if len(body) > FILE_MAX_BYTES:
        raise config_error(f"{path}: larger than {FILE_MAX_BYTES} bytes; is this the right file?")
    try:
        text = decode_text(body)
    except BadRequestError as error:
        raise config_error(f"{path}: {error.message}") from error
    try:
        return tomllib.loads(text)
    except (ValueError, RecursionError) as error:
        hint = f". {BACKSLASH_HINT}" if re.search(_UNESCAPED_WINDOWS_PATH, text) else ""
        raise config_error(f"{path}: not TOML: {error}{hint}") from error
