"""Decides whether a version that is missing in a folder was deleted there.

Absence is not an act: a disk may not be mounted, a listing may lack names, a key may see less than
before, a copy may be older than what it is compared with. A version counts as deleted only if all
of this holds. Else it is *not seen*: nothing goes, and what is there counts as new.

    place      it is missing where it was seen before. Where a folder, a disk in it, its records or
               the server is another one, or was put back, the client forgets what was agreed
               (`folder.observe`), and what is not agreed is never missing
    question   everything there was read, and the name itself was asked for (`folder.scan.scan`)
    version    what would go on the server is the very version that was here, not one like it

`folder.plan` asks `is_deletion` before it deletes anything on a server. Whoever deletes a conflict
copy gives up the one version that it names, so for these the scan's question is enough. What is
missing on a server is a deletion here only if the server knows of it (`folder.observe.unseen`);
between nodes, `core.replication.deleted_elsewhere` decides, and `core.lost_bytes` about bytes.
"""


def is_deletion(*, was_asked_for: bool, is_same_version: bool) -> bool:
    """Whether somebody has deleted a version that was agreed on; if not, it is only not seen.

    ``was_asked_for`` says whether its folder was read to the end, and asked for the name itself.
    ``is_same_version`` says whether the version that would go elsewhere is the one that was here.
    """
    return was_asked_for and is_same_version
