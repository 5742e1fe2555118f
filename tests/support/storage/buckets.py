"""A fake S3 server with the operations that a shared store uses, and fault injection.

Signatures are not checked. Objects are files in a folder.
"""

import re
import shutil
import ssl
import threading
import time
from datetime import UTC, datetime
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import BinaryIO, Final, Literal, Self
from urllib.parse import parse_qs, unquote, urlsplit
from xml.sax.saxutils import escape

from tests.support.seeded import GENERATOR

Fault = Literal["none", "slow", "refuses", "hides", "cuts", "lies", "deaf", "hangs"]
"""The fault that affects a fraction of the responses:

    slow       the response takes seconds
    refuses    503
    hides      404, as from a proxy whose server is restarting
    cuts       the connection closes after half of the bytes
    lies       one byte is wrong
    deaf       the request is processed, but there is no response
    hangs      nothing happens until the fault is cleared"""
FAULTS: Final[tuple[Fault, ...]] = ("slow", "refuses", "hides", "cuts", "lies", "deaf")
_UNSERVED: Final = {"refuses", "hides"}


class S3Server:
    """Listens on a free local port.

    Attributes:
        url: The URL of a bucket.
        trouble: The current fault.
        part: The fraction of requests that the fault affects, from 0 to 1.
        troubled: The number of affected requests so far.
        refusal: The status and error code of every response, or None for normal operation.
    """

    def __init__(self, folder: Path, tls: ssl.SSLContext | None = None) -> None:
        self.fault: Fault = "none"
        self.fault_rate = 1.0
        self.fault_count = 0
        self.refusal: tuple[int, str] | None = None
        self._folder = folder
        folder.mkdir()
        outer = self

        class Handler(_Handler):
            server_of = outer

        self._server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        self._server.daemon_threads = True
        self.url = f"http://127.0.0.1:{self._server.server_address[1]}/bucket"
        if tls is not None:
            self._server.socket = tls.wrap_socket(self._server.socket, server_side=True)
            self.url = f"https://localhost:{self._server.server_address[1]}/bucket"
        self._thread = threading.Thread(target=self._server.serve_forever, daemon=True)
        self._thread.start()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._server.shutdown()
        self._server.server_close()
        self._thread.join()
        shutil.rmtree(self._folder)

    def file_of(self, key: str) -> Path:
        """Return the file that stores an object."""
        return self._folder / key.replace("/", "%")

    def keys(self, prefix: str = "") -> list[str]:
        """Return the sorted keys of all objects with a prefix."""
        names = (path.name.replace("%", "/") for path in self._folder.iterdir())
        return sorted(name for name in names if name.startswith(prefix) and "." not in name)

    def choose_fault(self) -> Fault:
        """Choose the fault for the next response."""
        fault = self.fault if GENERATOR.random() < self.fault_rate else "none"
        self.fault_count += fault != "none"
        return fault


class _Handler(BaseHTTPRequestHandler):
    disable_nagle_algorithm = True  # otherwise each response waits 40 ms for an ACK
    protocol_version = "HTTP/1.1"
    server_of: S3Server

    def log_message(self, *_: object) -> None:
        pass

    def handle(self) -> None:
        try:
            super().handle()
        except OSError:
            return  # the client has disconnected

    def do_PUT(self) -> None:
        body = self._body()
        fault = self._inject_fault()
        if fault in _UNSERVED:
            return
        path = self.server_of.file_of(self._key)
        fresh = path.with_name(f"{path.name}.{threading.get_ident()}")
        fresh.write_bytes(body)
        fresh.replace(path)
        self._respond(200, fault=fault)

    def do_GET(self) -> None:
        fault = self._inject_fault()
        if fault in _UNSERVED:
            return
        if not self._key:
            self._list()
            return
        try:
            with self.server_of.file_of(self._key).open("rb") as file:
                self._send(file, fault)
        except FileNotFoundError:
            self._respond(404, b"<Error><Code>NoSuchKey</Code></Error>")

    def _send(self, file: BinaryIO, fault: Fault) -> None:
        requested = re.fullmatch(r"bytes=(\d+)-(\d*)", self.headers.get("Range", ""))
        if requested is None:
            self._respond(200, file.read(), fault)
            return
        size = file.seek(0, 2)
        first = int(requested[1])
        last = min(int(requested[2] or size), size - 1)
        if first > last:
            self._respond(416, b"<Error><Code>InvalidRange</Code></Error>")
            return
        file.seek(first)
        place = f"bytes {first}-{last}/{size}"
        data = file.read(last + 1 - first)
        self._respond(206, data, fault, **{"Content-Range": place})

    do_HEAD = do_GET  # noqa: N815

    def do_DELETE(self) -> None:
        if self._inject_fault() not in _UNSERVED:
            self.server_of.file_of(self._key).unlink(missing_ok=True)
            self._respond(204)

    def do_POST(self) -> None:
        """Delete many objects."""
        body = self._body().decode()
        if self._inject_fault() in _UNSERVED:
            return
        keys = re.findall("<Key>(.*?)</Key>", body)
        for key in keys:
            self.server_of.file_of(key).unlink(missing_ok=True)
        gone = "".join(f"<Deleted><Key>{key}</Key></Deleted>" for key in keys)
        self._respond(200, f"<DeleteResult>{gone}</DeleteResult>".encode())

    def _list(self) -> None:
        requested = parse_qs(urlsplit(self.path).query)
        rows = []
        for key in self.server_of.keys(requested.get("prefix", [""])[0]):
            found = self.server_of.file_of(key).stat()
            at = datetime.fromtimestamp(found.st_mtime, UTC).strftime("%Y-%m-%dT%H:%M:%S.000Z")
            rows.append(
                f"<Contents><Key>{escape(key)}</Key><LastModified>{at}</LastModified>"
                f"<ETag>&quot;x&quot;</ETag><Size>{found.st_size}</Size></Contents>"
            )
        text = f"<IsTruncated>false</IsTruncated>{''.join(rows)}"
        self._respond(200, f"<ListBucketResult>{text}</ListBucketResult>".encode())

    @property
    def _key(self) -> str:
        return unquote(urlsplit(self.path).path).removeprefix("/bucket").strip("/")

    def _body(self) -> bytes:
        return self.rfile.read(int(self.headers.get("Content-Length", 0)))

    def _inject_fault(self) -> Fault:
        if self.server_of.refusal is not None:
            status, code = self.server_of.refusal
            self._respond(status, f"<Error><Code>{code}</Code></Error>".encode())
            return "refuses"
        fault = self.server_of.choose_fault()
        while fault == "hangs" and self.server_of.fault == "hangs":
            time.sleep(0.05)
        if fault == "slow":
            time.sleep(GENERATOR.uniform(0.5, 3))
        elif fault == "refuses":
            self._respond(503, b"<Error><Code>SlowDown</Code></Error>")
        elif fault == "hides":
            self._respond(404, b"404 page not found\n")
        return fault

    def _respond(
        self, status: int, data: bytes = b"", fault: Fault = "none", **fields: str
    ) -> None:
        if fault == "deaf":
            time.sleep(GENERATOR.uniform(0, 1))
            self.close_connection = True
            return
        if fault == "lies" and data:
            at = GENERATOR.randrange(len(data))
            data = data[:at] + bytes([data[at] ^ 1]) + data[at + 1 :]
        self.send_response(status)
        fields |= {"ETag": '"x"', "Last-Modified": self.date_time_string()}
        if status != 204:
            fields["Content-Length"] = str(len(data))
        for name, value in fields.items():
            self.send_header(name, value)
        self.end_headers()
        if fault == "cuts" and data:
            data = data[: len(data) // 2]
            self.close_connection = True
        if self.command != "HEAD":
            self.wfile.write(data)
