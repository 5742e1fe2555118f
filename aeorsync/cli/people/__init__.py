"""The commands for people: their folders, shares and passwords."""
