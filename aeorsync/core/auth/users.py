"""Defines users. Each API key belongs to a user, whose rules limit the key.

A user record is a JSON file in the system namespace. Root has no record, because it cannot be
renamed or limited.
"""

import unicodedata
from collections.abc import Iterable, Sequence
from itertools import takewhile
from typing import final
from uuid import UUID

from msgspec.structs import replace

from aeorsync.core.auth.access import LETTERS
from aeorsync.core.auth.api_keys import (
    JsonRecord,
    KeyRule,
    RuleList,
    merge_rule_lists,
    without_marks,
)
from aeorsync.core.labels import ROOT_NAME
from aeorsync.core.unicode import normalize
from aeorsync.errors import BadRequestError

_PLAIN_LETTERS = str.maketrans("øłđ", "old")  # Unicode does not decompose these
MAX_NAME = 64  # characters
MAX_EMAIL = 254  # characters
MAX_TAGS = 32
MAX_RECORD = 1 << 20  # bytes of JSON
_PUNCTUATION = " .-_+@'\u2019"
_INVISIBLE = ("FILLER", "VARIATION SELECTOR", "GRAPHEME JOINER", "VOWEL INHERENT")
"""Parts of the Unicode names of the letters and marks that have no shape."""
_LATIN_LOOK_ALIKES = str.maketrans(
    "\u0410\u0412\u0415\u041a\u041c\u041d\u041e\u0420\u0421\u0422\u0423\u0425"  # Cyrillic
    "\u0405\u0406\u0408\u051a\u051c\u04c0\u0430\u0435\u043e\u0440\u0441"  # Cyrillic
    "\u0443\u0445\u0455\u0456\u0458\u04bb\u0501\u051b\u051d\u04cf"  # Cyrillic
    "\u0391\u0392\u0395\u0396\u0397\u0399\u039a\u039c\u039d\u039f\u03a1\u03a4"  # Greek
    "\u03a5\u03a7\u03b1\u03bd\u03bf\u03c1\u03c5\u03b9"  # Greek
    "\u0131\u0251\u0261\u0585\u057d\u02bc",  # others
    "ABEKMHOPCTYXSIJQWIaeopcyxsijhdqwlABEZHIKMNOPTYXavopuiiagou'",
)
_ASCII_LOOK_ALIKES = str.maketrans("I10", "llO")


@final
class UserRecord(JsonRecord, frozen=True, kw_only=True):
    """The record of a user, which the cluster keeps in the system namespace."""

    error_subject = "A user record"

    user_id: UUID  # id of the user, which never changes; never nil, which is root
    username: str  # display name; two nodes may have assigned the same name
    created_at: int  # milliseconds since the Unix epoch
    updated_at: int  # milliseconds since the Unix epoch
    email: str | None = None  # informational; no mail is ever sent
    tags: tuple[str, ...] = ()
    # The upper limit for every key of the user. If empty, only each key's own rules apply, and a
    # key without rules allows nothing.
    rules: RuleList = ()
    # Additional rule lists that must also allow an operation, but grant nothing. They result from
    # `with_denials`, or from concurrent changes on several nodes.
    bounds: tuple[RuleList, ...] = ()
    is_active: bool = True  # whether any key of the user works

    @property
    def rule_lists(self) -> tuple[RuleList, ...]:
        """All rule lists that restrict the user's keys. The first holds the granted rules."""
        return self.rules, *self.bounds

    def with_denials(self, denials: Sequence[KeyRule]) -> UserRecord:
        """Return a user who has lost the denied paths, and neither lost nor gained any other."""
        first, *others = self.bounds or [(KeyRule("**", LETTERS),)]
        leading = takewhile(lambda rule: rule.is_denial, without_marks(self.rules or first))
        hidden = {rule.glob for rule in leading if rule.item and rule.item.bound_at}
        denials = [rule for rule in denials if rule.glob not in hidden]
        if not denials:
            return self
        if self.rules:
            return replace(self, rules=(*denials, *self.rules))
        return replace(self, bounds=((*denials, *first), *others))


def merge_records(versions: Sequence[UserRecord]) -> UserRecord:
    """Merge versions of a user record that several nodes changed concurrently.

    ``versions`` begins with the winner. The restrictions of every version, deactivation and rules,
    stay in force.
    """
    winner = versions[0]
    if len(versions) == 1:
        return winner
    # Where one version grants nothing, nothing is granted: keys without rules of their own may
    # then do nothing, and the others stay bound by the rules of the other versions.
    granted = winner.rules if all(one.rules for one in versions) else ()
    lists = [rules for one in versions for rules in one.rule_lists if rules]
    granted, *bounds = merge_rule_lists([granted, *lists])
    return replace(
        winner,
        is_active=all(one.is_active for one in versions),
        rules=granted,
        bounds=tuple(bounds),
    )


def check_username(name: str) -> str:
    """Validate a username and return it in NFC."""
    name = normalize("NFC", name)
    if not name or len(name) > MAX_NAME:
        raise BadRequestError(f"a username must have 1 to {MAX_NAME} characters")
    if not all(map(_is_allowed_in_name, name)):
        raise BadRequestError(
            "a username may contain only letters, digits, spaces and . - _ + @ '"
        )
    if not name[0].isalnum():
        raise BadRequestError("a username must begin with a letter or a digit")
    if name.endswith(" ") or "  " in name:
        raise BadRequestError("a username must not end with a space or have two spaces in a row")
    if are_confusable(name, ROOT_NAME):
        raise BadRequestError("the username root is reserved")
    if _is_uuid(name):
        raise BadRequestError("a username must not look like an id")
    return name


def normalize_username(name: str) -> str:
    """Return a form that is equal for all spellings of one name, such as in another case."""
    return normalize("NFKC", name).casefold().replace("\u2019", "'")


def suggest_username(name: str, known: Iterable[str]) -> str:
    """Return a hint to append to an unknown name, if a known one differs only in its accents."""
    wanted = _without_accents(name)
    meant = next((other for other in known if _without_accents(other) == wanted), None)
    return "" if meant is None else f" (did you mean {meant}?)"


def _without_accents(name: str) -> str:
    letters = normalize("NFD", normalize_username(name)).translate(_PLAIN_LETTERS)
    return "".join(letter for letter in letters if not unicodedata.combining(letter))


def are_confusable(name: str, other: str) -> bool:
    """Whether two names are the same or look alike, such as through a Cyrillic letter."""
    return not _appearances(name).isdisjoint(_appearances(other))


def _appearances(name: str) -> set[str]:
    """Return forms of a name, of which names that look alike have at least one in common."""
    latin = normalize("NFKD", name).translate(_LATIN_LOOK_ALIKES)
    # This form keeps its case, because Ian looks like lan but not like Lan.
    shapes = "\0" + latin.translate(_ASCII_LOOK_ALIKES)
    return {normalize_username(name), normalize_username(latin), shapes}


def _is_allowed_in_name(letter: str) -> bool:
    if letter in _PUNCTUATION:
        return True
    is_letter = letter.isalnum() or unicodedata.category(letter) in {"Mn", "Mc"}
    return is_letter and not any(word in unicodedata.name(letter, "") for word in _INVISIBLE)


def duplicate_user_ids(users: Iterable[UserRecord]) -> set[UUID]:
    """Return the ids of users whose name duplicates that of an older user.

    Duplicates arise when two nodes assign the same name concurrently.
    """
    seen: set[str] = set()
    found: set[UUID] = set()
    for user in sorted(users, key=lambda one: (one.created_at, one.user_id)):
        forms = _appearances(user.username)
        if not seen.isdisjoint(forms):
            found.add(user.user_id)
        seen |= forms
    return found


def check_email(email: str) -> str:
    """Return an email address after checking its form."""
    local, at, domain = email.rpartition("@")
    is_plain = email.isprintable() and not any(letter.isspace() for letter in email)
    if not (local and at and domain) or not is_plain or len(email) > MAX_EMAIL:
        raise BadRequestError("email must be an address like ada@example.org")
    return email


def check_tags(tags: Sequence[str]) -> tuple[str, ...]:
    """Return tags without repetitions, in their order."""
    if len(tags) > MAX_TAGS:
        raise BadRequestError(f"there are more than {MAX_TAGS} tags")
    for tag in tags:
        if not tag.strip() or len(tag) > MAX_NAME or not tag.isprintable():
            raise BadRequestError(f"a tag must have 1 to {MAX_NAME} printable characters")
    return tuple(dict.fromkeys(tags))


def _is_uuid(text: str) -> bool:
    try:
        UUID(text)
    except ValueError:
        return False
    return True
