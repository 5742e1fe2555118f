"""Simulates file systems that treat different names as equal."""

import os
from collections.abc import Callable
from types import SimpleNamespace
from typing import Any

import pytest

from aeorsync.folder.disk import directory, names
from aeorsync.runtime.disk import open_files, rename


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
        def folded(name: str, *values: int, dir_fd: int, **options: bool) -> Any:
            return call(there(dir_fd, name), *values, dir_fd=dir_fd, **options)

        return folded

    def to(call: Callable[..., Any]) -> Callable[..., Any]:
        def folded(folder: int, name: str, to_folder: int, to_name: str) -> Any:
            return call(folder, name, to_folder, there(to_folder, to_name))

        return folded

    folding = {
        name: at(getattr(os, name)) for name in ("stat", "mkdir", "unlink", "rmdir", "open")
    }
    folding_os = SimpleNamespace(**(vars(os) | folding))
    monkeypatch.setattr(directory, "os", folding_os)
    monkeypatch.setattr(names, "os", folding_os)
    monkeypatch.setattr(open_files, "os", folding_os)
    monkeypatch.setattr(rename, "rename_no_replace", to(rename.rename_no_replace))
    monkeypatch.setattr(rename, "exchange", to(rename.exchange))
