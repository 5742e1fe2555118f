"""The stages of a sync pass that lead to its plan. `folder.sync_pass` runs them in order."""
