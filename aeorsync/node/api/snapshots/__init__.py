"""Snapshots, forks, history, export and import."""
