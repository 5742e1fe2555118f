"""``aeorsync desktop``: runs the desktop app, and opens its page."""

import sys
from contextlib import closing
from pathlib import Path
from typing import Annotated, Final

import typer
from rich.text import Text

from aeorsync.cli.commands import Commands, Switch, UsageError, argument, flag, option
from aeorsync.cli.node_requests import JsonOption
from aeorsync.cli.output.text import print_json, print_lines
from aeorsync.cli.printing import print_text
from aeorsync.config.requests import error_text
from aeorsync.config.settings import has_display
from aeorsync.config.values import CommandError
from aeorsync.device.desktop import entries, instance
from aeorsync.errors import AeorError
from aeorsync.runtime.redact import escape_unprintable, redact

EPILOG: Final = """\
Examples:

aeorsync desktop --autostart on

aeorsync desktop open
"""
OPEN_EPILOG: Final = """\
Examples:

aeorsync desktop open

aeorsync desktop open ~/notes/todo.md --history
"""


commands = Commands()
_group = Commands()
commands.add_typer(_group, name="desktop", epilog=EPILOG)


@_group.callback(invoke_without_command=True)
def desktop(
    context: typer.Context,
    *,
    autostart: Annotated[
        Switch | None,
        option(
            "--autostart on|off",
            "on: run in the background, now and at every login, and add Share and History "
            "to the file manager. off: quit, and remove all of that.",
        ),
    ] = None,
    as_json: JsonOption = False,
) -> None:
    """Show a tray icon, and notifications about conflicts and other problems.

    Without options, the app runs until you quit it. It needs the extra aeorsync[desktop]. Your
    folders keep syncing while it is not running.
    """
    if context.invoked_subcommand is not None:
        if autostart is not None or as_json:
            text = "--autostart and --json cannot stand before open; nothing was changed"
            raise UsageError(text)
    elif autostart is Switch.ON:
        _turn_on(as_json=as_json)
    elif autostart is Switch.OFF:
        entries.remove()
        instance.stop()
        text = "The desktop app is off, and its entries are removed. Syncing is not affected."
        _report(text, is_running=False, as_json=as_json)
    else:
        _run(as_json=as_json)


def _turn_on(*, as_json: bool) -> None:
    instance.require_installed()
    if has_display():
        instance.start()  # first, so that an app that cannot run gets no entries
    entries.install()
    is_running = instance.is_running()
    state = "is running, and starts at every" if is_running else "will start at your next desktop"
    text = f"The desktop app {state} login.\nYour file manager now has Share and History."
    _report(text, is_running=is_running, as_json=as_json)


def _run(*, as_json: bool) -> None:
    instance.require_installed()
    instance.require_display()
    from aeorsync.device.desktop import app  # noqa: PLC0415  # needs the extra
    from aeorsync.runtime import log  # noqa: PLC0415  # takes a while to load

    log.set_up("pretty")
    try:
        text = "The desktop app is running. Press Ctrl-C to quit it; syncing continues."
        app.run(lambda: _report(text, is_running=True, as_json=as_json))
    except instance.AlreadyRunningError:
        text = "The desktop app is already running. To see it: aeorsync desktop open"
        _report(text, is_running=True, as_json=as_json)


def _report(text: str, *, is_running: bool, as_json: bool) -> None:
    if as_json:
        print_json({"is_running": is_running, "autostart": entries.starts_at_login()})
    else:
        print_lines(*map(Text, text.splitlines()))
        sys.stdout.flush()  # the process may keep running


@_group.command("open", epilog=OPEN_EPILOG)
def open_page(
    path: Annotated[
        str | None,
        argument("PATH", "A file or directory in a synced folder."),
    ] = None,
    *,
    share: Annotated[bool, flag("--share", "Share PATH.")] = False,
    history: Annotated[bool, flag("--history", "Show the versions of PATH.")] = False,
    as_json: JsonOption = False,
) -> None:
    """Open the page with your folders in a browser, or show PATH there.

    This starts the desktop app if it is not running.
    """
    if share and history:
        raise UsageError("--share and --history cannot be used together")
    if path is None and (share or history):
        raise UsageError(f"--{'share' if share else 'history'} needs a PATH")
    try:
        _open_in_browser(path, share=share, history=history, as_json=as_json)
    except (AeorError, OSError) as error:
        # A file manager or launcher shows no output.
        if not (as_json or sys.stderr.isatty()) and has_display() and instance.is_installed():
            from aeorsync.device.desktop.notifier import Notifier  # noqa: PLC0415  # needs the extra

            with closing(Notifier()) as notifier:
                notifier.show("Cannot open aeorsync", redact(error_text(error)))
        raise


def _open_in_browser(path: str | None, *, share: bool, history: bool, as_json: bool) -> None:
    import webbrowser  # noqa: PLC0415  # these take a while to load

    from aeorsync.device.desktop.page.links import View, create_link  # noqa: PLC0415

    instance.require_installed()
    instance.require_display()
    local = None if path is None else _find_synced_path(path)
    view = View.START if local is None else View.FILES
    view = View.SHARE if share else View.HISTORY if history else view
    instance.start()
    link = create_link(view, local)
    # Unlike typer.launch, this keeps the link off all command lines on macOS.
    is_opened = webbrowser.open(link)
    if as_json:
        print_json({"url": link, "is_opened": is_opened})
    elif is_opened:
        print_text("Opened the page in your browser.")
    else:
        print_text(link)
        text = (
            "no browser was found. Set a default browser, or open the printed link; it works once"
        )
        raise CommandError(text)


def _find_synced_path(path: str) -> Path:
    from aeorsync.cli.synced_paths import find_synced_paths  # noqa: PLC0415  # slow to load

    if found := find_synced_paths(path):
        return found[0].local
    text = f"{escape_unprintable(path)} is not in a synced folder. Move it into one first"
    raise UsageError(text)
