"""Only the ledger's package knows its tables."""

import re
from pathlib import Path

PACKAGE = Path(__file__).parents[2] / "aeorsync"
LEDGER = PACKAGE / "device/folder/ledger"
OWN_DATABASES = {PACKAGE / "device/mount/cold_nodes.py", PACKAGE / "device/mount/past.py"}
SQL = re.compile(r"\b(SELECT|PRAGMA|INSERT (OR|INTO)|DELETE FROM|UPDATE \w+ SET|CREATE TABLE)\b")


def test_only_the_ledger_package_has_sql_for_the_ledger() -> None:
    sources = [*(PACKAGE / "device").rglob("*.py"), *(PACKAGE / "cli").rglob("*.py")]
    with_sql = {path for path in sources if SQL.search(path.read_text(encoding="utf-8"))}
    assert {path for path in with_sql if path.parent != LEDGER} == OWN_DATABASES
