"""Request parsing: authentication, permissions, parameters, ETags and revisions."""
