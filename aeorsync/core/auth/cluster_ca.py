"""Creates the certificate authority of a cluster on first use."""

from functools import lru_cache
from typing import TYPE_CHECKING

from aeorsync.core.auth.tokens import SigningKey

if TYPE_CHECKING:
    from aeorsync.core.auth.certificates import CertificateAuthority


@lru_cache(4)
def get_cluster_ca(key: SigningKey) -> CertificateAuthority:
    """Return the certificate authority of the cluster with this signing key."""
    # The import is slow, and nodes without HTTPS never need it.
    from aeorsync.core.auth.certificates import CertificateAuthority  # noqa: PLC0415

    return CertificateAuthority(key)
