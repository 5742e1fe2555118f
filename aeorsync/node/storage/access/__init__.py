"""Stores who may reach what: users, API keys, logins, shares, denials and public links.

The records replicate like files. Begin with `accounts`, and then `bindings`.
"""
