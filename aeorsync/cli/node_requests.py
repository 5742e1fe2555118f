"""The options that select a node, and the printing of its responses.

See `cli.server_options.RequestOptions`. `config.requests` sends the requests.
"""

import json
from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING, Annotated, cast

from aeorsync.cli.commands import flag, option
from aeorsync.config.profiles import PROFILE_VARIABLE
from aeorsync.config.requests import JsonResponse
from aeorsync.config.target import DEFAULT_URL, KEY_VARIABLE, URL_VARIABLE
from aeorsync.runtime.redact import escape_unprintable

if TYPE_CHECKING:
    from rich.console import RenderableType


UrlOption = Annotated[
    str | None,
    option(
        "--url URL",
        f"URL of the node. ({URL_VARIABLE}, default: the stored login, or {DEFAULT_URL})",
        show_default=False,
    ),
]
KeyOption = Annotated[
    str | None,
    option(
        "--key KEY",
        f"API key. Prefer aeorsync login, because flags are visible in ps. ({KEY_VARIABLE})",
        show_default=False,
    ),
]
ProfileOption = Annotated[
    str | None,
    option(
        "--profile NAME",
        f"Stored login to use (see aeorsync login). ({PROFILE_VARIABLE})",
        show_default=False,
    ),
]
JsonOption = Annotated[bool, flag("--json", "Print one JSON object.")]


def print_response[Shown: JsonResponse](
    response: Shown,
    render: Callable[[Shown], Iterable[RenderableType]],
    *,
    as_json: bool,
) -> None:
    """Print a response as rendered by ``render``, or as one line of JSON."""
    if as_json:
        print(json.dumps(response), flush=True)  # noqa: T201 - this is the command's output
        return
    # Imported here: `aeorsync sync` without a terminal does not need it.
    from aeorsync.cli.output.text import print_lines  # noqa: PLC0415

    # Texts from a node are untrusted: escape them, and never interpret them as markup.
    print_lines(*render(escape_json(response)))


def escape_json[Value](value: Value) -> Value:
    """Return a JSON value with all texts escaped for a terminal."""
    if isinstance(value, str):
        return cast("Value", escape_unprintable(value))
    if isinstance(value, dict):
        return cast("Value", {name: escape_json(inner) for name, inner in value.items()})
    return cast("Value", list(map(escape_json, value))) if isinstance(value, list) else value
