"""Generates the diagrams in ``docs/`` from their tables. ``--check`` reports outdated ones."""

import re
import sys
from pathlib import Path

from aeorsync.core.replication import peer_state

PAGE = Path(__file__).parents[2] / "docs/internals/design.md"
BLOCK = re.compile(r"(<!-- drawn by scripts/fix: links -->\n).*?(<!-- end -->\n)", re.DOTALL)


def drawn(text: str) -> str:
    """Return a page with its diagrams as the tables have them now."""
    diagram, legend = peer_state.render_state_diagram(), peer_state.render_event_legend()
    made = f"```mermaid\n{diagram}\n```\n\n{legend}\n"
    page, count = BLOCK.subn(lambda found: found[1] + made + found[2], text)
    if count != 1:
        sys.exit(f"{PAGE.name} has no place for the diagram of links")
    return page


def main() -> None:
    """Draw, or check."""
    text = PAGE.read_text()
    page = drawn(text)
    if "--check" in sys.argv[1:]:
        sys.exit(None if page == text else f"{PAGE.name} is old; run scripts/fix")
    PAGE.write_text(page)


if __name__ == "__main__":
    main()
