"""Keys, users and logins: the endpoints below `/auth`."""
