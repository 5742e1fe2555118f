"""Makes and caches small copies of images."""
