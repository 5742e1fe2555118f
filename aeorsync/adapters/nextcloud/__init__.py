"""The part of the Nextcloud protocol that its phone and desktop apps need.

It is a second presentation of `api.dav`, which decides about saves, rules and conflicts. These
clients delete local files that a successful listing omits, so:

1. A node that may lack files answers 503 (`calls.require_complete_tree`).
2. A fingerprint changes whenever files may have vanished without being deleted. The desktop client
   then keeps its files (`listings`).
3. The desktop client is told that every folder accepts new files (`listings`).
"""
