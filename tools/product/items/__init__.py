"""The part of the whole-product test that follows files and folders through renames."""
