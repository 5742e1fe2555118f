"""The work and the output of ``aeorsync addresses public``."""

from collections.abc import Callable
from typing import TYPE_CHECKING, Final

from rich.console import RenderableType
from rich.text import Text

from aeorsync.cli.admin.port_mapping import render_paragraphs
from aeorsync.cli.output.confirm import confirm
from aeorsync.cli.output.text import local_datetime
from aeorsync.cli.printing import print_remark
from aeorsync.cli.secret_input import read_secret_line
from aeorsync.config.requests import JsonResponse
from aeorsync.config.values import CommandError
from aeorsync.errors import AeorError
from aeorsync.runtime.redact import escape_unprintable

if TYPE_CHECKING:
    from aeorsync.remote.admin import JsonOf
    from aeorsync.wire.public_address import PublicAddressStatus

CERTIFICATE_DEADLINE_S: Final = 600.0


def request_certificate(
    send: Callable[[object], JsonResponse], name: str, port: int | None, *, dns: bool, yes: bool
) -> JsonResponse:
    """Get the user's agreement, and have the node obtain a certificate."""
    update_url = read_secret_line("Update URL with {txt}") if dns else None
    body = {"name": name, "dns_update_url": update_url, "port": port}
    if not yes:
        try:
            send(body)
        except CommandError as error:
            cause = error.__cause__
            terms_url = cause.details.get("terms_url") if isinstance(cause, AeorError) else None
            if terms_url is None:
                raise
            question = (
                f"Anyone can look up the names of certificates, so {name} becomes public. Do you "
                f"agree to the terms of the certificate authority at {terms_url}?"
            )
            confirm(escape_unprintable(question), assume_yes=False)
    print_remark("Requesting the certificate. This can take a minute.")
    return send({**body, "agrees_to_terms": True})


def render_public_address(status: JsonOf[PublicAddressStatus]) -> list[RenderableType]:
    """Return the state of the public address, and what to do if something failed."""
    color = "yellow" if status["reason"] else "green" if status["url"] else ""
    lines: list[RenderableType] = [Text.assemble("state    ", (status["state"], color))]
    if status["name"]:
        lines.append(Text.assemble("address  ", (status["url"] or status["name"], "bold")))
        lines.append(
            Text(f"ports    {status['outside_port']} outside, {status['local_port']} here")
        )
    if status["expires_at"]:
        day = local_datetime(status["expires_at"])
        lines.append(Text(f"expires  {day.day} {day:%B %Y}"))
    paragraphs = [status["reason"], status["advice"]]
    if status["url"] and not status["reason"]:
        paragraphs.append("Links now use this address. The node renews the certificate.")
    elif status["name"] and not status["url"]:
        paragraphs.append("To stop: aeorsync addresses public off")
    return [*lines, *render_paragraphs(paragraphs)]
