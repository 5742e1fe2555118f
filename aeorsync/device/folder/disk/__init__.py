"""The local disk: names, permissions, temporary files, safe replacement."""
