"""``aeorsync certificates``: shows a cluster's certificates and revokes them."""

import asyncio
from typing import TYPE_CHECKING, Final

import typer
from rich.console import RenderableType
from rich.text import Text

from aeorsync.cli.admin.node_names import MEMBERS_ROUTE, MemberArgument, find_node
from aeorsync.cli.admin.unconfirmed_nodes import warn_of_unconfirmed_nodes
from aeorsync.cli.commands import Commands
from aeorsync.cli.living_node import at_living_node, find_living_node
from aeorsync.cli.node_requests import JsonOption, UrlOption
from aeorsync.cli.output.confirm import YesOption, confirm_at_terminal
from aeorsync.cli.output.text import aligned_lines, format_time, print_json
from aeorsync.cli.server_options import RequestOptions, ServerOptions
from aeorsync.config.requests import JsonResponse, send_request, to_command_error
from aeorsync.core.auth.fingerprints import fingerprint
from aeorsync.errors import AeorError, StartupError

if TYPE_CHECKING:
    from aeorsync.remote.admin import JsonOf
    from aeorsync.wire.members import CertificatesReply

EPILOG: Final = """\
Examples:

aeorsync certificates list

aeorsync certificates authority > ca.pem

curl --cacert ca.pem https://nas:6830/system/health

aeorsync certificates revoke laptop
"""

commands = Commands()


@commands.group("certificates", EPILOG)
def certificates() -> None:
    """List and revoke the certificates of a cluster."""


@certificates.command("list")
def list_certificates(*, caller: RequestOptions) -> None:
    """Show the certificate authority's fingerprint and the certificates it has signed."""
    reply: JsonOf[CertificatesReply] = caller.request("GET", "/sync/certificates")
    caller.show(reply, _render_certificates)


@certificates.command("authority")
def authority(*, url: UrlOption = None, as_json: JsonOption = False) -> None:
    """Print the CA certificate (PEM) for programs that need to trust the nodes."""
    node = ServerOptions(url).node
    # Imported here: HTTP takes a while to load, and help and usage errors do not need it.
    from aeorsync.remote.ca_bootstrap import fetch_trusted_ca  # noqa: PLC0415

    try:
        text = asyncio.run(fetch_trusted_ca(find_living_node(node).url, node.cluster_ca))
    except StartupError:
        raise
    except AeorError as error:
        raise to_command_error(node, error) from error
    if as_json:
        print_json({"certificate": text, "fingerprint": fingerprint(text)})
    else:
        typer.echo(text, nl=False)


@certificates.command("revoke", epilog=EPILOG)
def revoke(node: MemberArgument, *, yes: YesOption = False, caller: RequestOptions) -> None:
    """Revoke a node's certificate. The node keeps its files.

    The node is excluded from the cluster until it is given a new key.
    """
    target = at_living_node(caller.node)
    node_id = find_node(target, node, MEMBERS_ROUTE)["node_id"]
    confirm_at_terminal(f"Exclude node {node_id} from the cluster?", assume_yes=yes)
    reply: JsonResponse = send_request(
        target, "DELETE", f"/sync/certificates/{node_id}", limits_access=True
    )
    caller.report(reply, f"{node} is excluded from the cluster")
    warn_of_unconfirmed_nodes(reply)


def _render_certificates(reply: JsonOf[CertificatesReply]) -> list[RenderableType]:
    rows = [
        (
            Text(item["name"] or str(item["node_id"]), "bold"),
            format_time(item["signed_at"] or 0)[:10],
            Text(format_time(item["revoked_at"] or 0), "yellow"),
            item["serial"] or Text("not seen since startup", "dim"),
        )
        for item in reply["items"]
    ]
    lines = aligned_lines(("NODE", "SIGNED", "REVOKED", "SERIAL"), rows)
    return [
        Text.assemble("certificate authority ", (reply["fingerprint"], "bold")),
        Text(),
        *lines,
    ]
