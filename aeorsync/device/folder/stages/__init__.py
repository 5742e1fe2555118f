"""The stages of a sync pass. `folder.sync_pass` runs them in order."""
