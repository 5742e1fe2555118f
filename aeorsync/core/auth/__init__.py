"""Users, API keys, tokens and access rules. The package does no I/O."""
