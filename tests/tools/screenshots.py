"""Regenerates the screenshots in docs/images from a temporary cluster with demo content."""

import argparse
import tempfile
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from urllib.parse import quote

import pytest
from playwright.sync_api import Browser, ViewportSize, expect

from tests.support import browser as browsers
from tests.support.idle import await_idle
from tests.support.nodes import NodeProcess, pause

IMAGES = Path(__file__).parents[2] / "docs/images"

# Wide and low, so that the README's commands fit on the first screen below the picture.
VIEWPORT: ViewportSize = {"width": 1400, "height": 560}

TRIP = """\
# Lisbon, 14 to 17 May
Thursday: train at 08:15, dinner in Alfama
Friday: tram 28 and the castle
Saturday: day trip to Sintra
Sunday: flight home at 18:40
"""
SHOWN_PATH = "/Family/Lisbon trip.md"

# Each path with its original text, Ada's edit and Bob's edit.
CONFLICTS = {
    SHOWN_PATH: (TRIP, TRIP.replace("Sintra", "Cascais"), TRIP.replace("08:15", "10:30")),
    "/Family/Shopping list.txt": ("milk\n", "milk\nbread\n", "milk\ncoffee\n"),
    "/Work/Budget.csv": ("travel,1200\n", "travel,1500\n", "travel,900\n"),
}


@contextmanager
def demo_cluster(folder: Path) -> Iterator[NodeProcess]:
    """Run two nodes on which Ada and Bob edited the same files, and yield the first node."""
    with (
        NodeProcess(folder / "home", "--name", "home") as home,
        home.start_peer(folder / "office", "--name", "office") as office,
    ):
        await_idle(home, office)
        ada, bob = create_key(home, "Ada"), create_key(home, "Bob")
        for path, (original, _, _) in CONFLICTS.items():
            upload(home, ada, path, original)
        await_idle(home, office)
        pause(home, office, is_paused=True)
        for path, (_, adas_edit, bobs_edit) in CONFLICTS.items():
            upload(home, ada, path, adas_edit)
            upload(office, bob, path, bobs_edit)
        pause(home, office, is_paused=False)
        await_idle(home, office)
        yield home


def create_key(node: NodeProcess, label: str) -> str:
    return str(node.post("/auth/keys", label=label, rules=[{"**": "crudl---"}])["key"])


def upload(node: NodeProcess, key: str, path: str, text: str) -> None:
    node.request("PUT", f"/files{quote(path)}", key, content=text).raise_for_status()


def write_screenshots(browser: Browser, output: Path) -> None:
    """Save all screenshots in a folder."""
    with (
        tempfile.TemporaryDirectory(prefix="aeorsync-screenshots-") as folder,
        demo_cluster(Path(folder)) as node,
        closing(browser.new_page(viewport=VIEWPORT, locale="en-US")) as page,
    ):
        browsers.sign_in(page, node, place=f"conflicts{quote(SHOWN_PATH)}")
        for text in ("Budget.csv", "on office", "Cascais"):
            expect(page.get_by_text(browsers.containing(text)).first).to_be_visible()
        page.screenshot(path=output / "console.png", animations="disabled")


def main() -> None:
    parser = argparse.ArgumentParser(prog="scripts/screenshots", description=__doc__)
    parser.add_argument("--output", type=Path, default=IMAGES, help="default: docs/images")
    output = parser.parse_args().output
    with browsers.running_browser() as browser:
        write_screenshots(browser, output)
    print(f"Saved the screenshots in {output}")  # noqa: T201


if __name__ == "__main__":
    try:
        main()
    except (pytest.skip.Exception, pytest.fail.Exception) as error:  # Chromium is missing
        raise SystemExit(error.msg) from None
