"""The rules of `core.text_merge` that depend on the kind of file."""
