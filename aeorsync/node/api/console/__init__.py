"""The web console: static pages, sessions and single-use sign-in links."""
