"""Reads request bodies and sends responses without holding a whole file in memory."""
