"""Wrappers for operating system services: clock, disk, threads, tasks and logging."""
