"""Gets the passphrase of a private folder: from a variable or the terminal, never from a flag."""

import typer

from aeorsync.config.settings import (
    NEW_PASSPHRASE_VARIABLE,
    PASSPHRASE_VARIABLE,
    Exit,
    read_secret,
)
from aeorsync.errors import StartupError
from aeorsync.runtime.redact import escape_unprintable
from aeorsync.system import terminal


def ask_passphrase(root: str, *, is_new: bool = False) -> str:
    """Return the passphrase from the environment, or prompt for it (twice if new). Blocking.

    Raises:
        StartupError: There is neither a variable nor a terminal, or the passphrase is empty.
    """
    return read_secret(PASSPHRASE_VARIABLE) or _prompt_passphrase(
        root, PASSPHRASE_VARIABLE, is_new=is_new
    )


def ask_new_passphrase(root: str) -> str:
    """Return the replacement passphrase from the environment, or prompt for it twice."""
    return read_secret(NEW_PASSPHRASE_VARIABLE) or _prompt_passphrase(
        root, NEW_PASSPHRASE_VARIABLE, is_new=True
    )


def _prompt_passphrase(root: str, variable: str, *, is_new: bool) -> str:
    """Prompt without echo. ``variable`` is the alternative for scripts. Blocking."""
    what = "new passphrase" if is_new else "passphrase"
    if not terminal.can_prompt():
        raise StartupError(
            f"{root} {'needs a' if is_new else 'is private and needs its'} {what}, and there is no"
            f" terminal for a prompt. Nothing was changed. Set {variable}, or {variable}_FILE",
            Exit.USAGE,
        )
    typed = _prompt_hidden(f"{what.capitalize()} of {escape_unprintable(root)} (not shown)")
    if not typed:
        raise StartupError("a passphrase cannot be empty; nothing was changed", Exit.USAGE)
    if is_new and typed != _prompt_hidden("Repeat the passphrase"):
        raise StartupError("the two passphrases differ; nothing was changed", Exit.USAGE)
    return typed


def _prompt_hidden(prompt: str) -> str:
    try:
        typed: str = typer.prompt(
            prompt, hide_input=True, default="", show_default=False, err=True
        )
    except UnicodeDecodeError as error:
        from aeorsync.client.private.vault import NOT_UTF8_MESSAGE  # noqa: PLC0415  # loads the ciphers

        raise StartupError(NOT_UTF8_MESSAGE, Exit.USAGE) from error
    except typer.Abort as error:
        raise StartupError("interrupted", Exit.INTERRUPTED) from error
    # The Windows console delivers a character such as an emoji as two surrogates.
    return typed.encode("utf-16-le", "surrogatepass").decode("utf-16-le", "surrogatepass")
