"""Fixtures for a visitor who has a public link and no key."""

from tests.support.api.public_links import share

__all__ = ["share"]
