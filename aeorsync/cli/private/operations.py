"""Implements the commands in `cli.private.command` that need a node."""

import shutil
import textwrap
from collections.abc import Awaitable, Callable
from typing import Final

from rich.text import Text

from aeorsync.cli.commands import UsageError
from aeorsync.cli.file_client import ServerPath, run_with_client
from aeorsync.cli.files.transfer_report import progress_bar
from aeorsync.cli.output.confirm import confirm
from aeorsync.cli.output.text import (
    aligned_lines,
    join_printable,
    print_json,
    print_lines,
)
from aeorsync.cli.passphrases import ask_new_passphrase, ask_passphrase
from aeorsync.cli.printing import print_text
from aeorsync.cli.private.checks import PrivateCheck
from aeorsync.cli.private.opening import as_private_client, run_on_paths
from aeorsync.cli.private.routing import find_private_root
from aeorsync.cli.suggested_commands import node_command
from aeorsync.client.base import BaseClient
from aeorsync.client.private import renewal, vault
from aeorsync.client.private.roots import PrivateRootFinder
from aeorsync.client.private.store import EncryptedStore
from aeorsync.client.private.vault import StoredSlot
from aeorsync.config.settings import Exit
from aeorsync.config.values import CommandError
from aeorsync.core.paths import path_to_literal_glob
from aeorsync.core.plurals import format_count, format_size
from aeorsync.errors import NotFoundError
from aeorsync.runtime import command_lines
from aeorsync.runtime.command_lines import command_line
from aeorsync.runtime.redact import escape_unprintable
from aeorsync.system import user

_MAX_NAME_LENGTH: Final = 100


def print_passphrase_names(where: ServerPath, *, as_json: bool) -> None:
    """Print the names of a private folder's passphrases."""
    names = _run_on_store(where, _list_passphrase_names)
    if as_json:
        print_json({"path": where.path, "items": [{"name": name} for name in names]})
        return
    rows = [
        (escape_unprintable(name) or Text("(not made with this key)", "yellow"),) for name in names
    ]
    print_lines(*aligned_lines(("NAME",), rows))


def print_encrypted_path(where: ServerPath, *, as_json: bool) -> None:
    """Print the encrypted path under which nodes store a path of a private folder."""

    async def hide(store: EncryptedStore) -> str:
        return store.server.encrypt_path(where.path)

    hidden = _run_on_store(where, hide, is_root=False)
    if as_json:
        print_json({"path": where.path, "encrypted": hidden})
    else:
        print_text(escape_unprintable(hidden))


def invite(where: ServerPath, name: str, *, as_json: bool) -> None:
    """Add a key slot with a generated passphrase."""
    if not (name.strip() and name.isprintable() and len(name) <= _MAX_NAME_LENGTH):
        raise UsageError(f"--name: 1 to {_MAX_NAME_LENGTH} printable characters")
    generated = vault.generate_passphrase()

    async def add(store: EncryptedStore) -> None:
        if name in await _list_passphrase_names(store):
            raise CommandError(
                f"{name} already has a passphrase for {store.root}; nothing was changed"
            )
        await vault.add_slot(store.node, store.root, store.key, generated, name)

    _run_on_store(where, add)
    store = _path_to_glob(vault.store_path(where.path))
    rules = [f"{_path_to_glob(where.path)}=-r--l---", f"{store}=crudl---", f"{store}/**=crudl---"]
    if as_json:
        print_json({"path": where.path, "name": name, "passphrase": generated, "rules": rules})
        return
    print_wrapped(
        f"This passphrase opens {where.path}. It is shown only once; send it to {name} securely:"
    )
    print_text(f"\n    {generated}\n", "bold")
    print_wrapped(
        "They also need access on the server. If they have an account:",
        node_command(where.node, "share", where.path, "--with", name, "--edit"),
    )
    print_wrapped("Otherwise, create an API key for just this folder:")
    lines = [command_line("keys", "create", name)]
    lines += [f"    --rule {command_lines.quote(rule)}" for rule in rules]
    more = user.line_continuation()
    print_lines(
        Text(""), *(Text(f"    {escape_unprintable(line)} {more}", "cyan") for line in lines)
    )
    print_text(f"        --url {command_lines.quote(where.node.url)}", "cyan")


def remove_passphrase(where: ServerPath, name: str, *, assume_yes: bool, as_json: bool) -> None:
    """Remove a passphrase by deleting the key slots with its name."""

    async def chosen(store: EncryptedStore) -> list[StoredSlot]:
        named, others = await _partition_slots_by_name(store, name)
        if not any(one.label(store.key) for one in others):
            raise CommandError(f"no other passphrase opens {store.root}; nothing was changed")
        return named

    async def take_back(store: EncryptedStore) -> None:
        await vault.remove_slots(store.node, await chosen(store))

    _run_on_store(where, chosen)
    confirm(
        escape_unprintable(f"Remove {name}'s passphrase for {where.path}?"), assume_yes=assume_yes
    )
    _run_on_store(where, take_back)
    if as_json:
        print_json({"path": where.path, "removed": name})
        return
    print_wrapped(
        f"The passphrase of {name} no longer opens {where.path}. They keep their copies of "
        "the files and the folder's key, which is enough to keep syncing it. Revoke their API "
        "key (aeorsync keys revoke), or end their share:",
        node_command(where.node, "share", where.path, "--with", name, "--stop"),
    )
    print_wrapped(
        "If they can access a node or its disks, an administrator should also run:",
        node_command(where.node, "private", "renew", where.path),
    )


def change_passphrase(where: ServerPath, name: str | None, *, as_json: bool) -> None:
    """Replace the key slots with a given name by one for a new passphrase."""
    if name is None:
        _require_root(where)
        old = ask_passphrase(where.path)
        key, member = run_with_client(
            where.node, lambda client: vault.unlock(client, where.path, old)
        )
        where.secrets.key = key.secret
        name = vault.owner_label(member.label(key))
    else:
        _run_on_store(where, lambda store: _partition_slots_by_name(store, name))
    new = ask_new_passphrase(where.path)

    async def change(store: EncryptedStore) -> None:
        _, members = await vault.read_keys(store.node, store.root)
        named = [one for one in members if one.label(store.key) == name]
        await vault.add_slot(store.node, store.root, store.key, new, name, named)

    _run_on_store(where, change)
    if as_json:
        print_json({"path": where.path, "name": name})
        return
    print_wrapped(
        f'The passphrase "{name}" of {where.path} was changed. Anyone with the old one and an '
        "old copy of the key files, which nodes keep in the trash, can still open the "
        "folder. To prevent that:",
        node_command(where.node, "private", "renew", where.path),
    )


def renew_folder_key(where: ServerPath, *, assume_yes: bool, as_json: bool) -> None:
    """Re-encrypt a private folder with a new key."""
    root = where.path
    _require_root(where)
    old = ask_passphrase(root)
    begun = run_with_client(
        where.node, lambda client: renewal.unlock_for_renewal(client, root, old)
    )
    confirm(
        f"Upload all of {escape_unprintable(root)} again with a new key? All passphrases become "
        "invalid, and every machine that syncs it must be set up again.",
        assume_yes=assume_yes,
    )
    new = ask_new_passphrase(root)

    def tell(done: renewal.RenewalResult) -> None:
        if as_json:
            fields = {"files": done.files, "bytes": done.size, "passphrases": done.passphrases}
            print_json({"path": root, **fields})
        else:
            _print_renewed(where, done)

    with progress_bar(is_quiet=as_json, resume_hint="run the same command to start over") as shown:

        def finish(done: renewal.RenewalResult) -> None:
            shown.close()
            tell(done)

        run_with_client(
            where.node,
            lambda client: renewal.renew_key(
                client, begun, new, shown.file_callback(root), finish
            ),
        )


def _print_renewed(where: ServerPath, done: renewal.RenewalResult) -> None:
    print_wrapped(
        f"{where.path} has a new key; {format_count(done.files, 'file')} re-encrypted, "
        f"{format_size(done.size)}. Your new passphrase opens it, and so "
        "do the following, which are "
        "shown only once:"
    )
    rows = [(generated, escape_unprintable(name)) for name, generated in done.passphrases.items()]
    print_lines(Text(""), *aligned_lines(("PASSPHRASE", "NAME"), rows), Text(""))
    print_wrapped("Machines that sync it stop with exit code 33, and keep their files. On each:")
    url = command_lines.quote(f"{where.node.url}{where.path}")
    for line in ("sync forget FOLDER", f"sync FOLDER {url} --private"):
        print_text(f"    aeorsync {escape_unprintable(line)}", "cyan")
    print_wrapped(
        "Version history was not re-encrypted. The old key still opens the versions in the "
        "trash and in snapshots. Policies and rules for paths in the folder must be set "
        "again."
    )


def print_wrapped(text: str, command: str | None = None) -> None:
    """Print a paragraph that fits the terminal, and below it a command to copy."""
    width = min(shutil.get_terminal_size().columns, 80) - 1
    lines = textwrap.wrap(
        escape_unprintable(text), width, break_long_words=False, break_on_hyphens=False
    )
    print_lines(*map(Text, lines))
    if command is not None:
        print_text(f"    {command}", "cyan")


def _path_to_glob(path: str) -> str:
    """Return a glob that matches a path literally, without escaping hyphens."""
    return path_to_literal_glob(path).replace("\\-", "-")


async def _list_passphrase_names(store: EncryptedStore) -> list[str]:
    _, members = await vault.read_keys(store.node, store.root)
    return sorted(one.label(store.key) for one in members)


async def _partition_slots_by_name(
    store: EncryptedStore, name: str
) -> tuple[list[StoredSlot], list[StoredSlot]]:
    """Return the key slots with a given name, and all other slots."""
    _, members = await vault.read_keys(store.node, store.root)
    named = [one for one in members if one.label(store.key) == name]
    if not named:
        names = join_printable(sorted(one.label(store.key) for one in members))
        raise NotFoundError(f"{store.root} has no passphrase named {name}; it has: {names}")
    return named, [one for one in members if one not in named]


def _run_on_store[T](
    where: ServerPath, act: Callable[[EncryptedStore], Awaitable[T]], *, is_root: bool = True
) -> T:
    """Run an action on the encrypted store of the private folder at or above a path."""

    async def work(client: BaseClient) -> T:
        folder = as_private_client(client)
        if folder is None or (is_root and folder.root != where.path):
            raise _not_a_root_error(where, folder and folder.root)
        return await act(folder.store)

    return run_on_paths([where], work, PrivateCheck.WRITE)


def _require_root(where: ServerPath) -> None:
    root = run_with_client(
        where.node,
        lambda client: find_private_root(PrivateRootFinder(client), where, PrivateCheck.WRITE),
    )
    if root != where.path:
        raise _not_a_root_error(where, root)


def _not_a_root_error(where: ServerPath, root: object) -> CommandError:
    if root:
        return UsageError(f"{where.path} is in the private folder {root}; specify that folder")
    text = "to create one: aeorsync sync FOLDER URL --private"
    return CommandError(
        f"{where.path} is not a private folder or inside one; {text}", Exit.NOT_FOUND
    )
