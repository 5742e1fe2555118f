"""The state that a running node keeps in memory for its endpoints; `node.Node` holds all of it."""
