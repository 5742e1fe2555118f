"""File queries, and live queries that stream changes to their results."""
