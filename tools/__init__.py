"""The programs behind the development scripts; a package, so that no other takes its name."""
