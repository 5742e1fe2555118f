"""Regenerates the screenshots in docs/images from a temporary node with a family's files."""

import argparse
import tempfile
from contextlib import closing
from pathlib import Path
from urllib.parse import quote

import pytest
from playwright.sync_api import Browser, ViewportSize, expect

from tests.support.console import browser as browsers
from tests.support.nodes.processes import NodeProcess

IMAGES = Path(__file__).parents[1] / "docs/images"

# Wide and low, so that the README's commands fit on the first screen below the picture.
VIEWPORT: ViewportSize = {"width": 1400, "height": 480}

DOCUMENTS = ("Packing list.md", "Tickets/Train.txt")


def add_family(node: NodeProcess, photos: Path) -> str:
    """Add Ada and Bo, and a folder that she shares with him. Return Ada's sign-in code."""
    code = node.post("/invitations", person="Ada", sign_in=True)["code"]
    node.post("/invitations", person="Bo", sign_in=True)
    contents = {photo.name: photo.read_bytes() for photo in photos.iterdir()}
    for name, content in (contents | dict.fromkeys(DOCUMENTS, b"To do\n")).items():
        node.request("PUT", f"/files/Ada/Summer/{quote(name)}", content=content).raise_for_status()
    node.post("/auth/shares", path="/Ada/Summer", person="Bo", role="edit")
    return str(code)


def write_screenshots(browser: Browser, output: Path, photos: Path) -> None:
    """Save all screenshots in a folder."""
    with (
        tempfile.TemporaryDirectory(prefix="aeorsync-screenshots-") as folder,
        NodeProcess(Path(folder) / "home", "--name", "home") as node,
        closing(browser.new_page(viewport=VIEWPORT, locale="en-US")) as page,
    ):
        browsers.sign_in(page, node, add_family(node, photos), "files/Ada/Summer")
        expect(page.locator(".tile img")).to_have_count(len(list(photos.iterdir())))
        expect(page.get_by_role("img", name="Shared with Bo")).to_be_visible()
        page.screenshot(path=output / "console.jpg", animations="disabled", quality=92)


def main() -> None:
    parser = argparse.ArgumentParser(prog="scripts/screenshots", description=__doc__)
    parser.add_argument("--output", type=Path, default=IMAGES, help="default: docs/images")
    parser.add_argument(
        "photos", type=Path, help="a folder of four photos; see the README's credits"
    )
    arguments = parser.parse_args()
    with browsers.running_browser() as browser:
        write_screenshots(browser, arguments.output, arguments.photos)
    print(f"Saved the screenshots in {arguments.output}")  # noqa: T201


if __name__ == "__main__":
    try:
        main()
    except pytest.skip.Exception as error:  # Chromium is missing
        raise SystemExit(f"scripts/screenshots {error.msg}") from None
