"""Sets up the synced folders and logins of this computer. The commands print and prompt."""
