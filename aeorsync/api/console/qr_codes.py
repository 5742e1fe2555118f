"""`POST /console/qr`: draws a text as a QR code, for pages that show a link to a phone."""

from io import BytesIO

import msgspec
from starlette.responses import Response

from aeorsync.api.web.endpoint import NO_STORE, Access, Call, Routes
from aeorsync.errors import BadRequestError
from aeorsync.runtime import bridge
from aeorsync.wire import limits

MEDIA = "image/svg+xml"

routes = Routes()


class QrText(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """What a QR code is to say.

    Attributes:
        text: At most some 2,900 bytes.
    """

    text: str


@routes.add("POST", "/console/qr", access=Access.USER, request=QrText, media=(MEDIA,))
async def draw(call: Call) -> Response:
    """Draw a text as a QR code. In the body, since what it says may be a secret."""
    request = await call.body(QrText, limits.MAX_LOGIN_JSON)
    picture = await bridge.run(_drawn, request.text)
    return Response(picture, media_type=MEDIA, headers=NO_STORE)


def _drawn(text: str) -> bytes:
    import segno  # noqa: PLC0415  # for this alone

    out = BytesIO()
    try:
        drawn = segno.make(text, error="l", micro=False)
        # Without a size of its own, it fills the place that it gets.
        drawn.save(out, kind="svg", xmldecl=False, border=2, light="#fff", omitsize=True)
    except ValueError as error:  # also what is too long
        raise BadRequestError("no QR code can say this") from error
    return out.getvalue()
