"""The part of the Nextcloud protocol that its phone and desktop apps need.

It is a second presentation of `api.dav`, which decides about saves, rules and conflicts. These
clients delete local files that a successful listing omits, so:

1. A node that may lack files answers 503 (`calls.require_complete_tree`).
2. A fingerprint changes when files may have been lost, and a withdrawn folder stays listed. The
   desktop client then keeps its files (`desktop_records`, `desktop_recovery`, `rollbacks`).
3. The desktop client is told that every folder accepts new files (`listings`).
"""
