"""The program on a user's computer: synced folders, mounts and the desktop app."""
