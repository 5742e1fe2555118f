"""``/sync/certificates``: lists and revokes the certificates of cluster members.

``/system/authority.pem`` serves the CA certificate to clients that do not trust the cluster yet.
"""

from starlette.responses import Response

from aeorsync.core.auth.cluster_ca import get_cluster_ca
from aeorsync.core.auth.serials import Serial, format_serial
from aeorsync.errors import ConflictError, NotFoundError
from aeorsync.node.api.request import permissions
from aeorsync.node.api.request.credentials import parse_id
from aeorsync.node.api.request.paging import PAGING_PARAMETERS, list_response
from aeorsync.node.api.state.node import Node
from aeorsync.node.api.web.endpoint import (
    IDEMPOTENCY_KEY,
    Audience,
    Call,
    Json,
    Routes,
    json_response,
)
from aeorsync.remote.ca_bootstrap import CA_CERTIFICATE_PATH
from aeorsync.runtime import blocking
from aeorsync.wire.members import CertificatesReply, CertificateState

CA_MEDIA_TYPE = "application/x-x509-ca-cert"
"""Browsers offer to install a certificate with this media type."""

routes = Routes()


@routes.add("GET", CA_CERTIFICATE_PATH, access=Audience.OPEN, media=(CA_MEDIA_TYPE,))
async def download_ca_certificate(call: Call) -> Response:
    """Download the cluster's CA certificate, for clients to trust."""
    ca = await blocking.run(get_cluster_ca, call.node.signing_key)
    return Response(ca.certificate, media_type=CA_MEDIA_TYPE)


@routes.add("GET", "/sync/certificates", parameters=PAGING_PARAMETERS)
async def list_certificates(call: Call) -> Json[CertificatesReply]:
    """List the certificates of the members."""
    node = call.node
    known = {node.member.node_id, *await node.member.roster.current_ids()}
    names = await blocking.run(node.member.node_names)
    reply = CertificatesReply(
        fingerprint=(await blocking.run(get_cluster_ca, node.signing_key)).fingerprint,
        items=[_certificate_state(node, one, names.get(one)) for one in sorted(known)],
    )
    return list_response(call, reply, lambda one: one.node_id)


@routes.add(
    "DELETE",
    "/sync/certificates/{node_id}",
    errors=(ConflictError, NotFoundError),
    parameters=(IDEMPOTENCY_KEY,),
    limits_access=True,
)
async def revoke_certificate(call: Call) -> Json[CertificateState]:
    """Revoke a member's certificate, which excludes the member until it has a new key."""
    permissions.reject_peer(call, "cannot revoke a certificate")
    node_id, node = parse_id(call.request.path_params["node_id"]), call.node
    if node_id == node.member.node_id:
        raise ConflictError("a node cannot revoke its own certificate; use another node")
    if node_id not in await node.member.roster.members():
        raise NotFoundError(f"node {node_id} is not a member of this cluster")
    revocations, now = node.member.roster.revocations, node.wall.now_ms() // 1000
    serial = revocations.last_presented_serial(node_id)
    # A key created after a revocation may have a creation time in the future.
    latest = (
        revocations.revoked_until(node_id) + 1
        if serial is None
        else Serial.from_int(serial).key_created
    )
    key_created = max(now, latest)
    await blocking.run(revocations.add, [int(Serial(node_id, key_created, now))], call.intent)
    names = await blocking.run(node.member.node_names)
    return json_response(_certificate_state(node, node_id, names.get(node_id)))


def _certificate_state(node: Node, node_id: int, name: str | None) -> CertificateState:
    revocations = node.member.roster.revocations
    serial = revocations.last_presented_serial(node_id)
    return CertificateState(
        node_id=node_id,
        is_self=node_id == node.member.node_id,
        name=name,
        serial=None if serial is None else format_serial(serial),
        signed_at=None if serial is None else Serial.from_int(serial).signed * 1000,
        revoked_at=revocations.revoked_at(node_id),
    )
