"""Decides what to upload, download and delete."""
