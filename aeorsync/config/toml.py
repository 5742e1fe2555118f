"""Reads a TOML file of settings; errors name the file and the reason."""

from pathlib import Path
from typing import Final

from aeorsync.config.values import config_error
from aeorsync.core.text import decode_text
from aeorsync.errors import BadRequestError

FILE_MAX_BYTES: Final = 1 << 20


def read(path: Path) -> dict[str, object]:
    """Return the contents of a TOML file."""
    import tomllib  # noqa: PLC0415  # slow to import, and often not needed

    try:
        with path.open("rb") as file:
            body = file.read(FILE_MAX_BYTES + 1)
    except OSError as error:
        raise config_error(
            f"cannot read the settings in {str(path)!r}: {error.strerror}"
        ) from error
    if len(body) > FILE_MAX_BYTES:
        raise config_error(f"{path}: larger than {FILE_MAX_BYTES} bytes; is this the right file?")
    try:
        return tomllib.loads(decode_text(body))
    except BadRequestError as error:
        raise config_error(f"{path}: {error.message}") from error
    except (ValueError, RecursionError) as error:
        raise config_error(f"{path}: not TOML: {error}") from error
