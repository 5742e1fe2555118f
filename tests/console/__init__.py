"""This directory is a package so that its tests can share one package-scoped browser."""
