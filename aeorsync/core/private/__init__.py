"""The format of private folders, which nodes keep and cannot read (`docs/formats.md`)."""
