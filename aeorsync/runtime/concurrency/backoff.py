"""Computes the pause before a failed operation is tried again."""


def backoff(failures: int, base: float, cap: float, jitter: float) -> float:
    """Return how many seconds to wait before the next attempt.

    The pause doubles with each failure up to ``cap``. Half of it is random, so that nodes which
    failed together do not all try again at the same time.

    ``failures`` in a row count from 1, and the first pause is ``base``; ``jitter`` is 0 to 1.
    """
    # Beyond 64 doublings any base has met its cap, and a float would overflow.
    longest = min(cap, base * 2.0 ** min(max(failures - 1, 0), 64))
    return longest * (0.5 + jitter / 2)
