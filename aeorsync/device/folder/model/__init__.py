"""Value types that the stages of a sync pass exchange."""
