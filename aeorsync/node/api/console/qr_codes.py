"""`POST /console/qr`: renders text as a QR code, so that a phone can scan a link."""

from io import BytesIO

from starlette.responses import Response

from aeorsync.errors import BadRequestError
from aeorsync.node.api.web.endpoint import NO_STORE, Audience, Call, Routes
from aeorsync.runtime import blocking
from aeorsync.wire import limits
from aeorsync.wire.bodies import RequestBody

SVG_MEDIA_TYPE = "image/svg+xml"

routes = Routes()


class QrText(RequestBody):
    """The content of a QR code.

    Attributes:
        text: The text to encode, at most about 2,900 bytes.
    """

    text: str


@routes.add("POST", "/console/qr", access=Audience.USER, request=QrText, media=(SVG_MEDIA_TYPE,))
async def render_qr_code(call: Call) -> Response:
    """Render text as a QR code. The text is sent in the body because it may be secret."""
    request = await call.body(QrText, limits.MAX_LOGIN_JSON)
    picture = await blocking.run(_render_qr_svg, request.text)
    return Response(picture, media_type=SVG_MEDIA_TYPE, headers=NO_STORE)


def _render_qr_svg(text: str) -> bytes:
    import segno  # noqa: PLC0415  # only needed here

    out = BytesIO()
    try:
        drawn = segno.make(text, error="l", micro=False)
        # Without a fixed size, the image scales to its container.
        drawn.save(out, kind="svg", xmldecl=False, border=2, light="#fff", omitsize=True)
    except ValueError as error:  # also raised for text that is too long
        raise BadRequestError("this text cannot be encoded as a QR code") from error
    return out.getvalue()
