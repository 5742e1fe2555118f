"""The Linux platform layer with the restrictions of Windows or macOS added, per directory tree.

    module      purpose
    ------      -------
    systems     what each system lacks, and how it compares names
    layer       `restricting` adds the restrictions in this process
    child       adds them in a child process
    programs    what other programs do there: hold files open, make placeholders and junctions
    selection   runs the existing folder tests on the restricted systems

Only calls through `aeorsync.system` are restricted. A test's own `pathlib` calls see the
Linux disk below.
"""
