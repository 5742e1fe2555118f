"""Asks the default gateway to forward a TCP port. `server.port_mapper` decides when.

`pcp`, `nat_pmp` and `upnp` each implement one protocol with the same two functions:

    add_mapping(gateway, request)      creates or renews a mapping, and returns it
    remove_mapping(gateway, request)   succeeds also if the mapping does not exist

Both raise `base.MappingError`. They keep no state, because a router may restart at any time.
"""
