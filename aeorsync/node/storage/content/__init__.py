"""Assembles files from chunks, reads them, and verifies them against their hashes."""
