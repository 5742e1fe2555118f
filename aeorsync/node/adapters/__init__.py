"""Adapters for programs that were written for other systems, one per system."""
