"""Cluster membership: joining, leaving, long absences and tombstone expiry."""
