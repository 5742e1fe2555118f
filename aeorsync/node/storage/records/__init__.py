"""Stores records of the cluster and of the node.

Members and policies replicate like files. Tasks and the sync history do not.
"""
