"""Derives the list of what needs attention, for each caller."""
