"""The ``aeorsync`` command-line interface."""
