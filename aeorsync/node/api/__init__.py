"""The HTTP API that clients and peers call; the only layer that uses starlette."""
