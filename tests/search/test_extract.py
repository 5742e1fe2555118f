"""Text extraction returns the text that a reader of the file would see."""

import unicodedata
from email.message import EmailMessage
from io import BytesIO
from zipfile import BadZipFile, ZipFile

import pytest

from aeorsync.node.search import decoding, formats
from aeorsync.node.search.extract import MAX_TEXT, read_text
from aeorsync.node.search.formats import ExtractorKind, extractor_for
from tests.search import samples


@pytest.mark.parametrize(
    ("name", "media", "kind"),
    [
        ("a.pdf", "application/octet-stream", "pdf"),
        ("REPORT.DOCX", "", "office"),
        ("letter.rtf", "application/rtf", "document"),
        ("OLD.DOC", "application/msword", "document"),
        ("a.ods", "", "sheet"),
        ("page", "text/html; charset=utf-8", "page"),
        ("main.rs", "text/plain", "text"),
        ("data.json", "application/json", "text"),
        ("drawing.svg", "image/svg+xml", "text"),
        ("Re offer.eml", "message/rfc822", "mail"),
        ("powershell.log", "application/octet-stream", "text"),  # in UTF-16
        ("SETTINGS.INI", "application/octet-stream", "text"),
        ("install.tcl", "application/x-tcl", "text"),
        ("photo.jpg", "image/jpeg", None),
        ("pdf", "application/octet-stream", None),
        ("movie.mp4", "video/mp4", None),
    ],
)
def test_file_kind_is_detected_from_name_and_media_type(
    name: str, media: str, kind: str | None
) -> None:
    assert extractor_for(name, media) == kind


def test_a_document_has_its_paragraphs_and_notes_with_whole_words() -> None:
    data = samples.docx("The annual report", "Second paragraph", note="a footnote")
    assert read_text("office", data).split("\n") == [
        "The annual report",
        "Second paragraph",
        "",
        "a footnote",
        "",
    ]


def test_slides_come_in_their_order() -> None:
    slides = [f"slide {number}" for number in range(1, 12)]
    assert read_text("office", samples.pptx(*slides)).split("\n")[:-1] == slides


def test_an_open_document_keeps_its_blanks_and_marked_words() -> None:
    data = samples.odt("two  blanks", "a <text:span>mark</text:span>ed word", "last")
    assert read_text("office", data) == "two  blanks\na marked word\nlast\n"


def test_links_notes_and_comments_of_an_open_document_leave_the_words_around_them_whole() -> None:
    link = (
        "see <text:a><text:span>the <text:span>hand</text:span>book</text:span></text:a>, page 2"
    )
    note = (
        "deposit<text:note><text:note-citation>1</text:note-citation><text:note-body>"
        "<text:p>a footnote</text:p></text:note-body></text:note> due"
    )
    comment = (
        '<office:annotation xmlns:dc="http://purl.org/dc/elements/1.1/">'
        "<dc:creator>Ada</dc:creator><dc:date>2026-12-21</dc:date>"
        "<text:p>a comment</text:p></office:annotation>"
    )
    field = "on <text:date>21 December</text:date>"
    assert read_text(
        "office", samples.odt(link, note, f"rent{comment} paid", field)
    ).splitlines() == [
        "see the handbook, page 2",
        "a footnote",
        "deposit due",
        "a comment",
        "rent paid",
        "on 21 December",
    ]


def test_letterhead_text_follows_the_body_text() -> None:
    with ZipFile(BytesIO(samples.odt("ACME"))) as made:
        head = made.read("content.xml").decode()
    file = BytesIO(samples.odt("Dear Ada"))
    with ZipFile(file, "a") as made:
        made.writestr("styles.xml", head)
    assert read_text("office", file.getvalue()) == "Dear Ada\nACME\n"


def test_a_sheet_has_its_name_and_numbers_as_people_write_them() -> None:
    data = samples.xlsx(("Invoice", 20260117), ("Sum", 12.5))
    assert read_text("sheet", data) == "Costs\nInvoice 20260117\nSum 12.5\n"


def test_html_extraction_returns_only_visible_text() -> None:
    data = b"""<!doctype html><title>A page</title><style>p { color: red }</style>
        <script>var hidden = "<p>no</p>"</script><template><p>nor this</p></template>
        <p>caf&eacute; <b>b</b>old<br>next</p><p>last"""
    assert read_text("page", data).split() == ["A", "page", "café", "bold", "next", "last"]
    data = b'<meta http-equiv="Content-Type" content="text/html; charset=windows-1251">\xe4\xe0'
    assert read_text("page", data).strip() == "да"


def test_mail_extraction_returns_headers_bodies_and_attachment_names() -> None:
    mail = EmailMessage()
    mail["Subject"] = "Kündigung des Vertrags über die Räume am Markt zum Ende des nächsten Jahres"
    mail["From"] = "Jürgen Groß <juergen@example.org>"
    mail.set_content("Grüße aus Zürich\n", cte="base64")
    mail.add_alternative("<p>Gr&uuml;&szlig;e vom <b>M</b>arkt</p>", subtype="html")
    mail.add_attachment(b"\0\1", maintype="a", subtype="b", filename="Übersicht.bin")
    assert [line for line in read_text("mail", mail.as_bytes()).splitlines() if line] == [
        mail["Subject"],
        mail["From"],
        "Grüße aus Zürich",
        "Grüße vom Markt",
        "Übersicht.bin",
    ]


def test_mails_of_old_programs_are_read_in_their_encodings() -> None:
    head = b"Subject: =?iso-2022-jp?B?GyRCMnE1RBsoQg==?=\nContent-Type: text/plain; charset=%b\n\n"
    text = "会議は月曜日です"
    assert read_text("mail", head % b"iso-2022-jp" + text.encode("iso-2022-jp")).split() == [
        "会議",
        text,
    ]
    assert "Grüße" in read_text("mail", b"Subject: Gr\xfc\xdfe\n\n")
    assert "=?utf-8?B?a?=" in read_text("mail", b"Subject: =?utf-8?B?a?=\n\n")


def test_long_text_is_truncated() -> None:
    assert len(read_text("text", b"word " * MAX_TEXT)) == MAX_TEXT
    long = samples.docx(*["x" * 10_000] * 150)
    assert len(read_text("office", long)) == MAX_TEXT


def test_damaged_file_raises_an_error() -> None:
    with pytest.raises(BadZipFile):
        read_text("office", b"no archive")
    with pytest.raises(SyntaxError):
        read_text("office", samples.archive(**{"content.xml": "<a><b></a>"}))
    for kind in ("pdf", "sheet"):
        with pytest.raises(Exception, match=r"."):
            read_text(kind, b"PK, and nothing of it")


def test_entity_expansion_is_limited() -> None:
    levels = "".join(f'<!ENTITY a{n} "{f"&a{n - 1};" * 10}">' for n in range(1, 10))
    bomb = f'<!DOCTYPE a [<!ENTITY a0 "ha">{levels}]><a><p>&a9;</p></a>'
    with pytest.raises(SyntaxError):
        read_text("office", samples.archive(**{"content.xml": bomb}))


def test_kinds_with_missing_libraries_are_listed(monkeypatch: pytest.MonkeyPatch) -> None:
    assert formats.unavailable_extractors() == []
    monkeypatch.setattr(formats, "find_spec", lambda _: None)
    assert formats.unavailable_extractors() == ["pdf", "sheet"]


def test_an_old_document_has_its_text_notes_and_tables_but_no_codes() -> None:
    words = read_text("document", samples.read_sample("report.doc")).split()
    written = (
        "The annual report of Müller, 100 € Привет 日本語 🙂 shown link left right a footnote"
    )
    assert sorted(words) == sorted(written.split())


def test_an_rtf_document_has_its_body_and_tables_but_no_codes() -> None:
    assert read_text("document", samples.read_sample("report.rtf")).strip().splitlines() == [
        "The annual report of Müller, 100 €",
        "Привет 日本語 🙂 shown link",
        "left|right|",
    ]


def test_legacy_presentation_yields_slides_and_notes_but_no_master_text() -> None:
    lines = read_text("document", samples.read_sample("talk.ppt")).splitlines()
    assert lines == ["First slide of Müller", "second line", "Привет 日本語", "spoken note"]


@pytest.mark.parametrize(
    ("body", "text"),
    [
        (rb"caf\'e9 {\b bo}ld\tab a\-b \{x\}", "café bold\tab {x}"),
        (rb"{\f1 \'cf\'f0\'e8}\'e9", "Приé"),
        (rb"\f2 \'83e\'83X\'83g", "テスト"),
        (rb"\f2 \'83\\\'83t\'83g\'83\{", "ソフトボ"),
        (rb"a{\pict\bin4 %b}\'e9" % b"\x81\0}\xff", "aé"),
        (rb"\uc2\u26085\'93\'fa.\uc0\u233 a", "日.éa"),
        ("Müller 日本".encode(), "Müller 日本"),
        ("Müller".encode("cp1252"), "Müller"),
        (rb"a{\*\new x}{\pict\bin3 }}}00}b", "ab"),
        (rb"{\field{\*\fldinst HYPERLINK x}{\fldrslt shown}}", "shown"),
    ],
)
def test_rtf_is_read_in_the_code_pages_of_its_fonts(body: bytes, text: str) -> None:
    fonts = rb"{\fonttbl{\f0 Arial;}{\f1\fcharset204 Arial;}{\f2\fcharset128 Gothic;}}"
    assert read_text("document", rb"{\rtf1\ansicpg1252%b%b}" % (fonts, body)) == text


SAVED: dict[str, tuple[ExtractorKind, bytes]] = {
    "pdf": ("pdf", samples.pdf("a word")),
    "text box": ("office", samples.odt("<text-box><text:p>a</text:p></text-box>word")),
    "Word Online": ("office", samples.archive(**{"word/document2.xml": "<p><t>a word</t></p>"})),
    "docx called doc": ("document", samples.docx("a word")),
    "page called doc": ("document", b"<html><p>a <b>wo</b>rd"),
    "text called doc": ("document", b"a word"),
    "page called xls": ("sheet", b"<table><tr><td>a<td>word"),
    "text called xls": ("sheet", b"a\tword\r\n"),
    "coloured log": ("text", b"a \x1b[1;31mword\x1b[0m\x1b[K"),
    "marked mail": ("mail", b"\xef\xbb\xbfContent-Transfer-Encoding: base64\n\nYSB3b3Jk"),
}


@pytest.mark.parametrize("name", SAVED)
def test_format_is_detected_from_content_instead_of_extension(name: str) -> None:
    assert read_text(*SAVED[name]).split() == ["a", "word"]


def test_password_protected_legacy_document_raises_an_error() -> None:
    data = bytearray(samples.read_sample("report.doc"))
    data[data.index(b"\xec\xa5") + 11] |= 1
    with pytest.raises(ValueError, match="password"):
        read_text("document", bytes(data))


@pytest.mark.parametrize(
    "opening", [b"<!--", b"<a ", b"<a b='", b"</", b"<?", b"<![", b"<script>"]
)
def test_unterminated_markup_is_scanned_once_and_yields_no_text(opening: bytes) -> None:
    assert read_text("page", b"word " + opening * 2000).split() == ["word"]


def test_combining_marks_are_normalized_in_bounded_pieces(monkeypatch: pytest.MonkeyPatch) -> None:
    lengths, normalize = [], unicodedata.normalize
    monkeypatch.setattr(
        unicodedata,
        "normalize",
        lambda form, text: lengths.append(len(text)) or normalize(form, text),
    )
    assert read_text("text", ("word b" + "\u0301\u0316" * 5000).encode()) == "word b"
    assert max(lengths) < 300


def test_combining_marks_stay_with_their_letter_at_any_offset() -> None:
    text = "xが한é" * 1000
    assert read_text("text", unicodedata.normalize("NFD", text).encode()) == text


def test_long_mail_header_is_truncated(monkeypatch: pytest.MonkeyPatch) -> None:
    lengths, decode = [], decoding.decode_header
    monkeypatch.setattr(
        decoding, "decode_header", lambda text: lengths.append(len(text)) or decode(text)
    )
    text = read_text("mail", b"Subject: %b\n\nthe body" % (b"=?utf-8?Q?a?= " * 20_000))
    assert (text[:3], text.split()[-2:]) == ("aaa", ["the", "body"])
    assert max(lengths) <= 32_000
