"""Declares commands as functions, and their shared options as dataclass fields.

    YesOption = Annotated[bool, flag("--yes -y", "Do not ask for confirmation.")]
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

import copy
import inspect
from collections.abc import Callable
from dataclasses import is_dataclass
from enum import StrEnum
from typing import Any, Final

import typer

from aeorsync.cli.output.help_text import Command, Group
from aeorsync.config.values import CommandError, Exit
from aeorsync.runtime.loading import loading_modules

_TARGET_OPTIONS: Final = {"--folder", "--held", "--path", "--person", "--pick", "--with-key"}
"""Options that name what a command changes. Dropping a value would leave work undone."""


class UsageError(CommandError):
    """The arguments of a command are wrong."""

    def __init__(self, message: str) -> None:
        super().__init__(message, Exit.USAGE)


def option(usage: str, help_text: str, **settings: Any) -> object:  # noqa: ANN401  # typer's
    """Declare an option that takes a value, for use in ``Annotated``.

    ``usage`` lists the option's names and then, optionally, the name of its value, as in
    ``"--output -o FILE"``. Keyword arguments are passed to typer.
    """
    names = usage.split()
    metavar = None if names[-1].startswith("-") else names.pop()
    return typer.Option(*names, metavar=metavar, help=help_text, **settings)


def flag(names: str, help_text: str, **settings: Any) -> object:  # noqa: ANN401  # typer's
    """Declare the option of a ``bool`` parameter, with names such as ``"--yes -y"``."""
    return typer.Option(*names.split(), help=help_text, **settings)


def argument(name: str, help_text: str, **settings: Any) -> object:  # noqa: ANN401  # typer's
    """Declare a positional argument, which the help shows as ``name``."""
    return typer.Argument(metavar=name, help=help_text, **settings)


class Switch(StrEnum):
    """The value of an argument or option that turns something on or off."""

    ON = "on"
    OFF = "off"


class _RepeatCheckingCommand(Command):
    """A command that never drops a value silently. Scripts may override a setting."""

    def parse_args(self, ctx: Any, args: list[str]) -> list[str]:  # noqa: ANN401  # typer's
        """Refuse a second target, and warn of an overridden setting."""
        if not ctx.resilient_parsing:
            for names in self._overridden_flags(ctx, args):
                if names in _TARGET_OPTIONS:
                    ctx.fail(
                        f"{names} takes one value; nothing was changed. Run one command for each"
                    )
                typer.echo(f"warning: {names} was repeated; only the last one applies", err=True)
        with loading_modules():  # typer imports pydantic when it converts the first value
            return super().parse_args(ctx, args)

    def _overridden_flags(self, ctx: Any, args: list[str]) -> list[str]:  # noqa: ANN401
        parser = self.make_parser(ctx)
        flags = {}
        for parameter in map(copy.copy, self.params):
            if parameter.param_type_name == "option" and not parameter.multiple:
                parameter.multiple = True
                parameter.add_to_parser(parser, ctx)
                flags[parameter.name or ""] = "/".join(parameter.opts + parameter.secondary_opts)
        values, _, _ = parser.parse_args(list(args))
        return [names for name, names in flags.items() if len(set(values.get(name, ()))) > 1]


class Commands(typer.Typer):
    """The commands of one module or command group."""

    def __init__(self, **options: Any) -> None:  # noqa: ANN401  # typer's
        super().__init__(cls=Group, **options)

    def command[F: Callable[..., Any]](
        self,
        name: str | None = None,
        **options: Any,  # noqa: ANN401
    ) -> Callable[[F], F]:
        """Declare a command. Keyword arguments are passed to typer."""
        declare = super().command(name, cls=_RepeatCheckingCommand, **options)

        def declared(function: F) -> F:
            declare(_flatten_dataclass_options(function))
            return function

        return declared

    def group(
        self, name: str, epilog: str | None = None, *, rich_help_panel: str | None = None
    ) -> Callable[[Callable[[], None]], Commands]:
        """Declare a group of commands, whose help is the docstring of a function."""

        def declared(function: Callable[[], None]) -> Commands:
            group = Commands(no_args_is_help=True)
            group.callback()(function)
            self.add_typer(group, name=name, epilog=epilog, rich_help_panel=rich_help_panel)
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
