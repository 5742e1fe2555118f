"""Simulates file systems that treat different names as equal."""

import os
from collections.abc import Callable
from types import SimpleNamespace
from typing import Any

import pytest

from aeorsync.system import files
from aeorsync.system.posix import files as posix_files


def fold_case(monkeypatch: pytest.MonkeyPatch) -> None:
    """Simulate a case-insensitive file system."""
    _fold(monkeypatch, str.lower, str)


def strip_trailing_dots(monkeypatch: pytest.MonkeyPatch) -> None:
    """Simulate a file system that strips trailing dots from names."""
    _fold(monkeypatch, _strip_dots, _strip_dots)


def _strip_dots(name: str) -> str:
    return name.rstrip(".")


def _fold(
    monkeypatch: pytest.MonkeyPatch, fold: Callable[[str], str], keep: Callable[[str], str]
) -> None:
    def there(folder: int, name: str) -> str:
        if name == ".":
            return name
        listed = os.listdir(folder)
        return next((one for one in listed if fold(one) == fold(name)), keep(name))

    def at(call: Callable[..., Any]) -> Callable[..., Any]:
        def folded(name: str, *values: int, dir_fd: int | None = None, **options: bool) -> Any:
            found = name if dir_fd is None else there(dir_fd, name)
            return call(found, *values, dir_fd=dir_fd, **options)

        return folded

    def to(call: Callable[..., Any]) -> Callable[..., Any]:
        def folded(name: str, to_name: str, folder: int, to_folder: int) -> Any:
            return call(name, there(to_folder, to_name), folder, to_folder)

        return folded

    folding = {
        name: at(getattr(os, name)) for name in ("stat", "mkdir", "unlink", "rmdir", "open")
    }
    folding_os = SimpleNamespace(**(vars(os) | folding))
    monkeypatch.setattr(posix_files, "os", folding_os)
    monkeypatch.setattr(files, "rename_no_replace", to(files.rename_no_replace))
    monkeypatch.setattr(files, "exchange", to(files.exchange))
