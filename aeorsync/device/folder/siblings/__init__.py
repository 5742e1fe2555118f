"""Follows items that move from one synced folder to another. See `stages.sibling_moves`."""
