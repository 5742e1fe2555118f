"""The desktop app: notifications, a tray icon and a local page for the synced folders."""
