"""The whole-product test of a household: tidying, moves between folders, and lost state."""
