"""Reads the settings of single sign-on."""

import re
from collections.abc import Mapping
from typing import Final
from urllib.parse import urlsplit

from aeorsync.config import values
from aeorsync.config.values import RawValue, config_error
from aeorsync.core import paths
from aeorsync.core.addresses import is_loopback_url
from aeorsync.core.auth.sso_settings import GroupFolder, SsoSettings
from aeorsync.errors import BadRequestError

_REQUIRED: Final = ("issuer", "client_id", "url")
_GROUP_FOLDER: Final = re.compile(r"(.+?)=(view|edit):(/.*)")


def read_sso_settings(given: Mapping[str, RawValue]) -> SsoSettings | None:
    """Return the settings of single sign-on, or None if none of them is set."""
    present = [value for name, value in given.items() if name.startswith("oidc_") and value.text]
    if not present:
        return None
    if missing := [name for name in _REQUIRED if not given[f"oidc_{name}"].text.strip()]:
        setting = f"auth.oidc.{missing[0]} (AEORSYNC_OIDC_{missing[0].upper()})"
        raise config_error(f"{present[0].origin}: single sign-on also needs {setting}")
    url, groups = _encrypted_url(given["oidc_url"]), given["oidc_groups"]
    if urlsplit(url).path:
        raise given["oidc_url"].error("is not an origin like https://files.example")
    secret_file = values.parse_optional_path(given["oidc_client_secret_file"])
    return SsoSettings(
        issuer=_encrypted_url(given["oidc_issuer"]),
        client_id=given["oidc_client_id"].text.strip(),
        secret_file=None if secret_file is None else str(secret_file),
        url=url,
        admit=values.parse_list(given["oidc_admit"], lambda item: item.text),
        own_folders=bool(values.parse_optional_switch(given["oidc_own_folders"])),
        groups=tuple(
            _group_folder(RawValue(text, groups.origin))
            for text in values.parse_list(groups, lambda item: item.text)
        ),
    )


def _encrypted_url(given: RawValue) -> str:
    url = values.parse_url(given)
    if not url.startswith("https:") and not is_loopback_url(url):
        raise given.error("is not encrypted: use https")
    return url


def _group_folder(given: RawValue) -> GroupFolder:
    if not (parts := _GROUP_FOLDER.fullmatch(given.text)):
        raise given.error("is not like GROUP=view:/FOLDER or GROUP=edit:/FOLDER")
    try:
        path = paths.parse(parts[3])
    except BadRequestError as error:
        raise given.error(f"has an invalid folder: {error.message}") from error
    return GroupFolder(parts[1], "edit" if parts[2] == "edit" else "view", path)
