"""The format of private folders, which nodes cannot read (`docs/internals/formats.md`)."""
