"""Reads tree nodes from the store, and provides consistent views of whole trees."""
