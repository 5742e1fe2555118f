"""Declares commands as functions, and their shared options as dataclass fields.

    commands = Commands()

    @commands.group("users", EPILOG)
    def users() -> None:
        '''Create, change and remove users.'''

    @users.command("remove")
    def remove(user: UserArgument, *, yes: YesOption = False, caller: RequestOptions) -> None:
        '''Delete a user.'''

The help shows the fields at the position of the parameter. So ``caller`` above is ``--url``,
``--key``, ``--profile`` and ``--json``. Lists of commands show the first paragraph of a docstring.
A command reports a failure by raising `CommandError` with an exit code.
"""

import inspect
from collections.abc import Callable
from dataclasses import is_dataclass
from typing import Any, TypeVar

import typer

from aeorsync.cli.output.help_text import Command, Group

F = TypeVar("F", bound=Callable[..., Any])


class Commands(typer.Typer):
    """The commands of one module or command group."""

    def __init__(self, **options: Any) -> None:  # noqa: ANN401  # typer's
        super().__init__(cls=Group, **options)

    def command(self, name: str | None = None, **options: Any) -> Callable[[F], F]:  # noqa: ANN401
        """Declare a command. Keyword arguments are passed to typer."""
        declare = super().command(name, cls=Command, **options)

        def declared(function: F) -> F:
            declare(_flatten_dataclass_options(function))
            return function

        return declared

    def group(
        self, name: str, epilog: str | None = None
    ) -> "Callable[[Callable[[], None]], Commands]":
        """Declare a group of commands, whose help is the docstring of a function."""

        def declared(function: Callable[[], None]) -> Commands:
            group = Commands(no_args_is_help=True)
            group.callback()(function)
            self.add_typer(group, name=name, epilog=epilog)
            return group

        return declared


def _flatten_dataclass_options(function: Callable[..., Any]) -> Callable[..., Any]:
    """Return a function that takes the fields of dataclasses as parameters of its own."""
    bundles: dict[str, tuple[Any, list[str]]] = {}
    parameters: list[inspect.Parameter] = []
    for one in inspect.signature(function, eval_str=True).parameters.values():
        own, kind = [one], one.annotation
        if isinstance(kind, type) and is_dataclass(kind):
            own = list(inspect.signature(kind).parameters.values())
            bundles[one.name] = (kind, [field.name for field in own])
        parameters += [field.replace(kind=inspect.Parameter.KEYWORD_ONLY) for field in own]
    if not bundles:
        return function

    def command(**given: Any) -> Any:  # noqa: ANN401
        for name, (kind, fields) in bundles.items():
            given[name] = kind(**{field: given.pop(field) for field in fields})
        return function(**given)

    command.__name__, command.__doc__ = function.__name__, function.__doc__
    command.__signature__ = inspect.Signature(parameters)  # type: ignore[attr-defined]
    command.__annotations__ = {one.name: one.annotation for one in parameters}
    return command
