"""The options that commands for a server share. See `cli.commands` for how to declare them."""

from collections.abc import Callable, Iterable
from contextvars import ContextVar
from dataclasses import dataclass
from functools import cached_property
from typing import TYPE_CHECKING

from aeorsync.cli.node_requests import (
    JsonOption,
    KeyOption,
    ProfileOption,
    UrlOption,
    print_response,
)
from aeorsync.config.requests import REQUEST_TIMEOUT_S, JsonResponse, send_request
from aeorsync.config.target import TargetNode, resolve_target

if TYPE_CHECKING:
    from rich.console import RenderableType


@dataclass(frozen=True, repr=False, eq=False)  # the key is a secret
class ServerOptions:
    """The options that select a server and an API key."""

    url: UrlOption = None
    key: KeyOption = None
    profile: ProfileOption = None

    @cached_property
    def node(self) -> TargetNode:
        """The server that these options select, or the default server.

        Raises:
            StartupError: The URL, the key or the profile is invalid.
        """
        given = shell_server_options.get() if self.url is None and self.profile is None else self
        return resolve_target(given.url, self.key or given.key, profile=given.profile)


shell_server_options: ContextVar[ServerOptions] = ContextVar("shell", default=ServerOptions())  # noqa: B039  # it is frozen
"""The options given to `aeorsync shell`, used by commands that specify no server."""


@dataclass(frozen=True, repr=False, eq=False)  # the key is a secret
class RequestOptions(ServerOptions):
    """The options of a command that sends a request and prints the response."""

    as_json: JsonOption = False

    def request[Reply: JsonResponse](  # type: ignore[type-var]  # the caller declares it
        self, method: str, path: str, body: object = None, *, deadline_s: float = REQUEST_TIMEOUT_S
    ) -> Reply:
        """Send one request to the server."""
        return send_request(self.node, method, path, body, deadline_s=deadline_s)

    def limit_access[Reply: JsonResponse](  # type: ignore[type-var]  # the caller declares it
        self, method: str, path: str, body: object = None
    ) -> Reply:
        """Send a request that may take access away; see `cli.admin.unconfirmed_nodes`."""
        return send_request(self.node, method, path, body, limits_access=True)

    def show[Shown: JsonResponse](
        self, response: Shown, render: Callable[[Shown], Iterable[RenderableType]]
    ) -> None:
        """Print a response as text or as JSON."""
        print_response(response, render, as_json=self.as_json)

    def report(self, response: JsonResponse, sentence: str) -> None:
        """Print a sentence about what was done, or the response as JSON."""
        from rich.text import Text  # noqa: PLC0415  # slow to load

        self.show(response, lambda _: [Text(sentence)])
