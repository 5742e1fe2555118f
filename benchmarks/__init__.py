"""The program behind scripts/bench; a package, so that no installed one takes its name."""
