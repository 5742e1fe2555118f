"""Lends a folder's files to the node on this machine, so that both share their blocks.

switch     turns lending on for a folder
probe      finds out whether a folder and a node can share blocks
measure    finds out how much they share
lender     lends the files of a syncing folder
pieces     splits files into pieces, and sends those to the node
space      pauses downloads until the node has freed its copies
"""
