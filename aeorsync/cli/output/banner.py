"""Prints the startup banner when a node is ready.

On the first start, the banner depends on where standard output goes:

    a terminal            a link that signs in to the console; the root key is in a file
    the journal           the path of that file, since other users may read the journal
    nobody (/dev/null)    the same
    a synced file         the same, since everyone who syncs the folder would get the key
    a pipe, another file  the root key, once, as scripts and logs of containers expect it
    nobody any more       the node runs on; the root key is in the file

The file lies in the data folder, beside the signing key, and only its owner can read it.
"""

import io
import json
import os
import shutil
import stat
import sys
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from rich.console import Console
from rich.text import Text

from aeorsync.cli.output.wrapping import wrap_words
from aeorsync.config.settings import Exit, is_loopback, is_stdout_journal
from aeorsync.errors import StartupError
from aeorsync.node.api.state.sign_in_links import LIFETIME_S
from aeorsync.node.server.node import ReadyInfo
from aeorsync.node.storage.data_folder import DataFolder
from aeorsync.runtime import command_lines
from aeorsync.runtime.durable import write_atomically
from aeorsync.runtime.log import get_logger
from aeorsync.system import files, terminal, user

log = get_logger(__name__)


def print_banner(ready: ReadyInfo, *, as_json: bool) -> None:
    """Print the address, the keys and the first steps; as one JSON line for programs."""
    at_terminal = sys.stdout.isatty() and not as_json
    key_file = None
    shows_sign_in_link = at_terminal and ready.console
    if ready.root_key and (_is_stdout_unsafe_for_key() or shows_sign_in_link):
        key_file = _save_root_key(ready)
        ready = replace(ready, root_key=None)
    if ready.console and not at_terminal:
        ready = replace(ready, console=ready.console.partition("#")[0])
    text = _format_json_banner(ready, key_file) if as_json else _format_banner(ready, key_file)
    try:
        sys.stdout.write(text)
        sys.stdout.flush()
    except OSError as error:  # the terminal was closed, or the reader ended
        terminal.discard_stdout()
        if ready.root_key:
            key_file = _save_root_key(ready)
        log.warning(
            "standard output is closed; the node keeps running",
            reason=error.strerror,
            **({"root_key_file": str(key_file)} if key_file else {}),
        )


def _format_json_banner(ready: ReadyInfo, key_file: Path | None) -> str:
    fields = {
        "event": "ready",
        "version": ready.version,
        "url": ready.url,
        "data": str(ready.data),
        "node_id": str(ready.node_id),
    }
    if ready.console:
        fields["console"] = ready.console
    if ready.root_key:
        fields["root_key"] = ready.root_key
    if key_file:
        fields["root_key_file"] = str(key_file)
    if ready.fingerprint:
        fields["fingerprint"] = ready.fingerprint
    return json.dumps(fields) + "\n"


def _format_banner(ready: ReadyInfo, key_file: Path | None) -> str:
    page = io.StringIO()
    is_terminal = sys.stdout.isatty() or None
    console = Console(file=page, force_terminal=is_terminal, highlight=False, soft_wrap=True)
    for line in _banner_lines(ready, key_file):
        console.print(wrap_words(console, line))
    return page.getvalue()


def _is_stdout_unsafe_for_key() -> bool:
    """Whether a printed root key would be lost, or be readable by other people."""
    return is_stdout_journal() or terminal.is_stdout_discarded() or _is_stdout_synced_file()


def _is_stdout_synced_file() -> bool:
    """Whether the output goes to a file in a folder that any user of this machine syncs."""
    if not stat.S_ISREG(files.fstat(1).st_mode):
        return False
    from aeorsync.device.folder.disk import identity  # noqa: PLC0415  # only a first start needs it

    try:
        output = Path(files.real_path(1))
    except OSError:
        return False
    for directory in output.parents:
        with suppress(OSError):
            handle = files.open_directory(directory)
            try:
                if identity.read_folder_id(handle):
                    return True
            finally:
                os.close(handle)
    return False


def _save_root_key(ready: ReadyInfo) -> Path:
    """Write a new root key into the data folder, where only its owner can read it."""
    path = DataFolder(ready.data).root_key_path
    try:
        write_atomically(path, f"{ready.root_key}\n".encode())
    except OSError as error:
        raise StartupError(
            f"the root key cannot be written to {path}: {error.strerror}. The key is not lost:"
            " free some disk space, then run the same command again",
            Exit.DATA_UNUSABLE,
        ) from error
    return path


def _banner_lines(ready: ReadyInfo, key_file: Path | None) -> Iterator[Text]:
    """Yield lines of at most 80 columns; only the key may be longer, to be copied in one piece."""
    yield Text.assemble(
        ("aeorsync", "bold green"), f" {ready.version} is ready on ", (ready.url, "bold")
    )
    yield Text(f"  data in {ready.data}, node {ready.node_id}")
    if not is_loopback(ready.host):
        yield Text("  Other machines can reach it at this machine's name or address.")
        if ready.url.startswith("http://"):
            yield Text(
                "  Nothing is encrypted: anyone who can monitor the network can read keys and"
            )
            yield Text("  files. Use --tls auto, or --host 127.0.0.1 for local access only.")
    if ready.fingerprint:
        yield Text("  When you log in or join over HTTPS, check for this fingerprint:")
        yield Text(f"  {ready.fingerprint}")
    if ready.is_open:
        yield Text("  auth is disabled: anyone who can reach this address is root", "yellow")
    if ready.joined:
        separate = "are not valid here, and local keys are not valid there"
        are = "are valid here too" if ready.shares_keys else separate
        yield Text(f"  joined {ready.joined}; its keys {are}")
    yield from _sign_in_lines(ready, key_file)
    if ready.root_key or ready.is_open or _has_sign_in_link(ready):
        yield from _getting_started_lines(ready, key_file)


def _has_sign_in_link(ready: ReadyInfo) -> bool:
    """Whether the address of the console signs in."""
    return "#" in (ready.console or "")


def _sign_in_lines(ready: ReadyInfo, key_file: Path | None) -> Iterator[Text]:
    if _has_sign_in_link(ready):
        text = f"Open this single-use sign-in link in a browser within {LIFETIME_S // 60} minutes:"
        yield from (Text(), Text(text, "bold"), Text())
        yield from (Text(ready.console or "", "bold yellow"), Text())
    elif ready.console:
        yield Text(f"  web console: {ready.console}")
    if ready.root_key:
        yield from (Text(), Text("Root key, shown only this once. Keep it safe:", "bold"), Text())
        yield from (Text(ready.root_key, "bold yellow"), Text())
    elif key_file:
        advice = (
            "Keep it safe."
            if _has_sign_in_link(ready)
            else "Log in with it, and delete that file."
        )
        yield Text(f"The root key is in {key_file}. {advice}")


def _getting_started_lines(ready: ReadyInfo, key_file: Path | None) -> Iterator[Text]:
    program = _program_name()
    yield Text("To sync a folder, run in another terminal:")
    login = f"{program} login {ready.url}"
    if key_file and ready.fingerprint:
        # With the key on standard input, the fingerprint cannot be confirmed at a prompt.
        login += f" --fingerprint {user.line_continuation()}\n    {ready.fingerprint}"
        yield Text(f"  {user.with_input(login, str(key_file), on_own_line=True)}")
    elif key_file:
        yield Text(f"  {user.with_input(login, str(key_file))}")
    elif not ready.is_open:
        yield Text(f"  {login}      # asks for the root key")
    yield Text(f"  {program} sync ~/notes {ready.url}/notes --watch")
    if not key_file and user.has_posix_shell():
        yield from _curl_example_lines(ready)
    if not (ready.joined or ready.is_open):  # joining needs a root key
        yield Text("To add a computer or a second server, after logging in:")
        yield Text(f"  {program} invite --person NAME --admin")
        yield Text(f"  {program} invite --node")


def _curl_example_lines(ready: ReadyInfo) -> Iterator[Text]:
    yield Text("Or use curl:")
    if not ready.is_open:
        yield Text("  KEY=...      # the root key")
    auth = "" if ready.is_open else ' -H "Authorization: Bearer $KEY"'
    if ready.fingerprint:
        yield Text(f"  {_program_name()} certificates authority > ca.pem")
        auth = f" --cacert ca.pem{auth}"
    yield Text(f"  curl{auth} {ready.url}/files/")


def _program_name() -> str:
    """Return the name by which this program was called, for commands to copy."""
    called = Path(sys.argv[0])
    found = shutil.which("aeorsync")  # on Windows, only this path has a suffix
    if called.name != "aeorsync" or (found and Path(found).with_suffix("") == called):
        return "aeorsync"
    here = Path.cwd()
    return command_lines.join(
        [str(called.relative_to(here) if called.is_relative_to(here) else called)]
    )
