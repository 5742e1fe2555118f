"""Lets small changes overtake a slow pull or push.

The cycle stays as it is. While it is slow, a second *reader* follows the feed ahead of it, and
applies what may safely go first. ``docs/internals/design.md`` has the rules and their reasons.

    start      runs the reader beside a cycle, once that is slow
    pull       the reader of a pull
    push       the reader of a push, on the sending node
    offers     its counterpart on the receiving node
    waiting    holds the changes that were read, and selects those to fetch and to apply
    groups     decides which changes are applied together
    grants     decides which keys and users must not precede a file
"""
