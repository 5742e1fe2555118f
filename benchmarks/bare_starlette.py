"""A Starlette application that does no work, as the baseline for the cost of a request."""

from starlette.applications import Starlette
from starlette.requests import Request
from starlette.responses import JSONResponse, Response
from starlette.routing import Route

BODY = b"x" * 1024


async def get(_request: Request) -> Response:
    return Response(BODY, media_type="text/plain")


async def put(request: Request) -> Response:
    return JSONResponse({"size": len(await request.body())}, 201)


app = Starlette(
    routes=[Route("/files/{path:path}", get), Route("/files/{path:path}", put, methods=["PUT"])]
)
