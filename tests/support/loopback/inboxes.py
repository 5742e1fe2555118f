"""Local HTTP and SMTP servers that receive notifications."""

import json
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from email import message_from_bytes, policy
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from aiosmtpd.controller import Controller

from tests.support.loopback.ports import free_port

SECRET = "hunter2-of-the-inbox"


@dataclass
class Inbox:
    """The accepted messages, each as its title and body. ``url`` contains `SECRET`."""

    url: str = ""
    messages: list[str] = field(default_factory=list)
    is_refusing: bool = False
    attempts: int = 0


@contextmanager
def http_inbox() -> Iterator[Inbox]:
    inbox = Inbox()

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            sent = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
            is_refusing = inbox.is_refusing
            inbox.attempts += 1
            if not is_refusing:
                inbox.messages.append(f"{sent['title']}\n{sent['message']}")
            self.send_response(403 if is_refusing else 200)
            self.end_headers()
            self.wfile.write(self.path.encode())  # like an error page that quotes the URL

        def log_message(self, *_: object) -> None:
            pass

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        inbox.url = f"json://127.0.0.1:{server.server_port}/{SECRET}"
        threading.Thread(target=server.serve_forever, args=(0.02,), daemon=True).start()
        try:
            yield inbox
        finally:
            server.shutdown()


@contextmanager
def mail_inbox() -> Iterator[Inbox]:
    port = free_port()
    inbox = Inbox(f"mailto://127.0.0.1:{port}?from=nas@example.org&to={SECRET}@example.org")

    class Handler:
        async def handle_DATA(self, _server, _session, envelope) -> str:  # noqa: N802
            if inbox.is_refusing:
                return f"550 no mail for {envelope.rcpt_tos[0]}"
            mail = message_from_bytes(envelope.content, policy=policy.default)
            inbox.messages.append(f"{mail['Subject']}\n{mail.get_body(('plain',)).get_content()}")
            return "250 OK"

    controller = Controller(Handler(), "127.0.0.1", port, server_hostname="localhost")
    controller.start()
    try:
        yield inbox
    finally:
        controller.stop()
