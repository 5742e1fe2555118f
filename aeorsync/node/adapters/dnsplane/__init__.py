"""Compatibility with dnsplane: the cluster port for DNS records, and dashboard data."""
