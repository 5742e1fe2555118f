"""Sample contents for private folders that commands work on."""

from random import Random

from tests.support.processes.patches import FAST_KDF, patched
from tools.folders.clients import FolderProcess


def fill(folder, size=300_000):
    (folder / "SECRET dir/SECRET empty").mkdir(parents=True)
    (folder / "SECRET dir/SECRET.txt").write_text("SECRET text")
    (folder / "SECRET dir/SECRET long").write_bytes(b"SECRET" + Random(1).randbytes(size))
    (folder / ("SECRET" + "n" * 249)).write_bytes(b"")
    (folder / "SECRET link").symlink_to("SECRET dir/SECRET.txt")


NAME, TEXT = "a-telling-name", "what nobody else may read"


def home(node, tmp_path, name, passphrase=None, *, has_real_kdf=False):
    folder = FolderProcess(tmp_path, name, f"{node.url}/{tmp_path.name}", node.key)
    folder.environment.pop("AEORSYNC_PASSPHRASE", None)
    if not has_real_kdf:
        folder.environment |= patched(FAST_KDF)
    if passphrase is not None:
        folder.environment["AEORSYNC_PASSPHRASE"] = passphrase
    return folder


def is_on_the_node(node, text):
    files = [*node.data.rglob("*"), node.log_file]
    return any(text.encode() in file.read_bytes() for file in files if file.is_file())
