"""Turns the changes of single files into the timeline of a directory."""
