"""Replicates files between the nodes of a cluster; `cluster.member` puts the parts together."""
