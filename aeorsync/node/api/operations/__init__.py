"""Health, metrics, statistics and maintenance tasks."""
