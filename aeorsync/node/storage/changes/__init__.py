"""The path operations that clients request. Each checks and edits the draft of a commit."""
