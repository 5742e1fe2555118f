"""Runs synced folders and mounts, and reads their status. It neither prints nor prompts."""
