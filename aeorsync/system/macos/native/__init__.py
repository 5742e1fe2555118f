"""Bindings for the calls of macOS that Python lacks, each with a self-check (see `feature`)."""
