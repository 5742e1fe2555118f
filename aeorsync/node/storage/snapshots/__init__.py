"""Creates snapshots and forks, lists version history, and restores earlier states."""
