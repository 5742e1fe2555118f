"""``scripts/screenshots`` still works with the current console."""

from pathlib import Path

from playwright.sync_api import Browser

from tests.tools.screenshots import IMAGES, write_screenshots


def test_every_image_in_the_docs_can_be_regenerated(browser: Browser, tmp_path: Path) -> None:
    write_screenshots(browser, tmp_path)
    sizes = {path.name: path.stat().st_size for path in tmp_path.iterdir()}
    assert set(sizes) == {path.name for path in IMAGES.iterdir()}
    assert max(sizes.values()) < 200_000
