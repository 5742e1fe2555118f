"""Computes the delay before a failed operation is retried."""


def backoff(failures: int, base: float, cap: float, jitter: float) -> float:
    """Return the number of seconds to wait before the next attempt.

    The delay doubles with each failure, up to ``cap``. Half of the delay is random, so that nodes
    that failed together do not all retry at the same time.

    ``failures`` counts consecutive failures from 1. The first delay is ``base``. ``jitter`` ranges
    from 0 to 1.
    """
    # Beyond 64 doublings any base has met its cap, and a float would overflow.
    longest = min(cap, base * 2.0 ** min(max(failures - 1, 0), 64))
    return longest * (0.5 + jitter / 2)
