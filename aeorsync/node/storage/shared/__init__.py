"""Stores a node's data in PostgreSQL and S3, so several processes can form one node."""
