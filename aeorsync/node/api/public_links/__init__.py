"""Public links for people without an API key: pages, downloads and uploads."""
