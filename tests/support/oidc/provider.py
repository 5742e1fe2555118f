"""Runs a real OpenID Connect provider, `oidc-provider` from npm."""

import json
import os
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import httpx
import pytest

from tests.support.checkout import ROOT
from tests.support.loopback.ports import free_port

CLIENT_ID = "aeorsync"
CLIENT_SECRET = "a secret: 100% +/="
_FOLDER = ROOT / ".venv/oidc-provider"


@contextmanager
def running_provider(node_url: str) -> Iterator[str]:
    """Run a provider whose client is the console at a URL, and yield its issuer."""
    if not (_FOLDER / "installed").exists():
        pytest.skip("needs oidc-provider")
    client = {
        "client_id": CLIENT_ID,
        "client_secret": CLIENT_SECRET,
        "redirect_uris": [f"{node_url}/console/"],
    }
    port, script = free_port(), Path(__file__).with_name("provider.js").read_text()
    with subprocess.Popen(
        ["node", "--input-type=module", "--eval", script],
        cwd=_FOLDER,  # where Node.js finds the package
        env={**os.environ, "PROVIDER_SETTINGS": json.dumps({"port": port, "client": client})},
        stdout=subprocess.PIPE,
        text=True,
    ) as process:
        try:
            assert "ready\n" in process.stdout
            yield f"http://localhost:{port}"
        finally:
            process.kill()


def authorize(url: str, subject: str, **claims: object) -> str:
    """Sign in at the provider's page. Return the query with which it sends the browser back."""
    with httpx.Client(trust_env=False, verify=False) as browser:  # noqa: S501  # plain HTTP
        page = browser.get(url, follow_redirects=True).raise_for_status()
        resume = browser.get(page.url, params={"sub": subject, **claims}).next_request
        return browser.send(resume).next_request.url.query.decode()
