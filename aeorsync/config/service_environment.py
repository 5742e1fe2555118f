"""Passes proxy and certificate variables from a shell to the sync service.

    $XDG_CONFIG_HOME/aeorsync/service.env     mode 0600, one NAME=value a line, without quotes

A proxy URL may contain a password, so the values appear in no unit, crontab or command line. The
service only gets the file's path in `FILE_VARIABLE`, and reads the file when it starts.
"""

import os
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from aeorsync.config.xdg import app_directory
from aeorsync.core.text import decode_text
from aeorsync.errors import BadRequestError
from aeorsync.runtime import durable, state_files
from aeorsync.runtime.state_files import StateFileError

FILE_VARIABLE: Final = "AEORSYNC_ENV_FILE"
_PROXIES: Final = ("http_proxy", "https_proxy", "HTTPS_PROXY", "all_proxy", "ALL_PROXY")
_PROXY_EXCEPTIONS: Final = ("no_proxy", "NO_PROXY")
_CERTIFICATES: Final = ("SSL_CERT_FILE", "SSL_CERT_DIR", "AEORSYNC_CLUSTER_CA")
_HEADER: Final = "# Environment of the aeorsync service."
"""`core.internal_files` recognizes the file by this line, so that it is never uploaded."""


def file_path() -> Path:
    """Return the path of the file; it exists only if the service needs a variable."""
    return app_directory("XDG_CONFIG_HOME") / "service.env"


def save(
    *,
    uses_proxy: bool,
    uses_certificates: bool,
    keep_stored: bool,
    environment: Mapping[str, str] = os.environ,
) -> None:
    """Store the variables that this process needs to reach a server.

    With ``keep_stored``, other variables in the file stay: another server may need them.
    """
    variables = _read(file_path()) if keep_stored else {}
    names = [*_PROXIES] if uses_proxy else []
    if uses_proxy or variables.keys() & set(_PROXIES):
        names += _PROXY_EXCEPTIONS
    variables |= {name: environment[name] for name in names if environment.get(name)}
    for name in _CERTIFICATES if uses_certificates else ():
        if value := environment.get(name):  # a service starts in another directory
            paths = value.split(os.pathsep) if name == "SSL_CERT_DIR" else [value]
            variables[name] = os.pathsep.join(str(Path(path).absolute()) for path in paths)
    if not variables:
        file_path().unlink(missing_ok=True)
        return
    lines = [f"{name}={value}".replace("\n", " ") for name, value in variables.items()]
    durable.make_private_parent(file_path())
    durable.write_atomically(
        file_path(), os.fsencode("\n".join([_HEADER, *lines, ""])), mode=0o600
    )


def load() -> None:
    """Set the variables of the file that `FILE_VARIABLE` names, unless they are set already."""
    if path := os.environ.get(FILE_VARIABLE):
        for name, value in _read(Path(path)).items():
            os.environ.setdefault(name, value)


def _read(path: Path) -> dict[str, str]:
    try:
        data = state_files.read(path, bytes) or b""
    except StateFileError as error:
        error.warn("Its proxy and certificate settings are not used. Check its owner and disk")
        return {}
    try:
        text = decode_text(data)
    except BadRequestError:  # a path in it need not be UTF-8
        text = data.decode(errors="surrogateescape").replace("\0", "")
    known = {*_PROXIES, *_PROXY_EXCEPTIONS, *_CERTIFICATES}
    pairs = (line.strip().partition("=") for line in text.split("\n"))
    return {name: value for name, _, value in pairs if name in known}
