"""The package loads on Windows."""

from tests.support.checkout import PACKAGE, ROOT
from tests.support.windows.wine import WindowsUser

UNIX_ONLY = (
    "aeorsync.system.linux",
    "aeorsync.system.macos",
    "aeorsync.system.posix",
)
SHARED_STORE_PACKAGES = ("obstore", "psycopg")
"""The packages of the extra ``shared``, which is supported only on Linux."""


def test_every_module_of_the_package_imports_on_windows(windows: WindowsUser) -> None:
    paths = (path.relative_to(ROOT).with_suffix("") for path in PACKAGE if path.stem != "__main__")
    names = [".".join(path.parts).removesuffix(".__init__") for path in paths]
    names = [name for name in names if not name.startswith(UNIX_ONLY)]
    assert len(names) > 300
    source = """
        import ctypes.util, importlib, json, sys

        unavailable = sys.argv[1:]
        # Qt needs icuuc.dll, which Windows has and Wine 8 lacks.
        if ctypes.util.find_library("icuuc") is None:
            unavailable.append("QtCore")
        errors = {}
        for name in sys.stdin.read().split():
            try:
                importlib.import_module(name)
            except Exception as error:
                if getattr(error, "name", None) not in unavailable:
                    errors[name] = repr(error)
        print(json.dumps(errors))
    """
    process = windows.start_python(source, *SHARED_STORE_PACKAGES)
    assert process.finish(" ".join(names).encode()).json() == {}
