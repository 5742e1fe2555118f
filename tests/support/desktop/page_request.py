"""Serves the desktop page of the user in the environment, and sends it one request.

    python -m tests.support.desktop.page_request FOLDER METHOD URL [JSON]

Prints the body of the response. The exit code is 1 if the request was refused.
"""

import sys
from pathlib import Path

import httpx

from aeorsync.device.desktop.page.server import PageServer
from tests.support.desktop.page import Computer


def main(folder: str, method: str, url: str, body: str = "") -> int:
    with (
        PageServer() as server,
        httpx.Client(
            base_url=f"http://127.0.0.1:{server.port}", trust_env=False, timeout=120
        ) as client,
    ):
        computer = Computer(Path.home(), server, client)
        computer.sign_in()
        computer.choose(Path(folder))
        headers = {"Content-Type": "application/json"}
        response = client.request(method, url, content=body, headers=headers)
    sys.stdout.write(response.text)
    return int(not response.is_success)


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
