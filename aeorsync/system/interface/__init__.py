"""What each part of the platform layer guarantees on every system."""
