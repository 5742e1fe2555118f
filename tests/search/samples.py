"""Small sample documents of each searchable type, structured as their applications write them."""

import lzma
from io import BytesIO
from pathlib import Path
from zipfile import ZipFile

_WORD = "http://schemas.openxmlformats.org/wordprocessingml/2006/main"
_DRAWING = "http://schemas.openxmlformats.org/drawingml/2006/main"
_SHEET = "http://schemas.openxmlformats.org/spreadsheetml/2006/main"
_RELATIONS = "http://schemas.openxmlformats.org/package/2006/relationships"
_OFFICE = "http://schemas.openxmlformats.org/officeDocument/2006/relationships"
_OPEN = "urn:oasis:names:tc:opendocument:xmlns"


def archive(**parts: str) -> bytes:
    """A ZIP archive."""
    file = BytesIO()
    with ZipFile(file, "w") as made:
        for name, text in parts.items():
            made.writestr(name, text)
    return file.getvalue()


def docx(*paragraphs: str, note: str = "") -> bytes:
    """A document; each word is a run of its own, cut in two, as editing leaves them."""
    body = "".join(
        "<w:p>"
        + "<w:r><w:tab/></w:r>".join(
            f"<w:r><w:t>{word[:2]}</w:t></w:r><w:r><w:t>{word[2:]}</w:t></w:r>"
            for word in paragraph.split()
        )
        + "</w:p>"
        for paragraph in paragraphs
    )
    return archive(
        **{
            "[Content_Types].xml": "<Types/>",
            "word/document.xml": f'<w:document xmlns:w="{_WORD}"><w:body>{body}<w:p><w:r>'
            "<w:instrText>PAGE hidden</w:instrText></w:r></w:p></w:body></w:document>",
            "word/footnotes.xml": f'<w:footnotes xmlns:w="{_WORD}"><w:footnote><w:p><w:r>'
            f"<w:t>{note}</w:t></w:r></w:p></w:footnote></w:footnotes>",
        }
    )


def pptx(*slides: str) -> bytes:
    """A presentation, whose slides are stored in another order."""
    parts = {
        f"ppt/slides/slide{number}.xml": f'<p:sld xmlns:p="p" xmlns:a="{_DRAWING}"><a:p><a:r>'
        f"<a:t>{text}</a:t></a:r></a:p></p:sld>"
        for number, text in enumerate(slides, 1)
    }
    return archive(**dict(reversed(parts.items())))


def odt(*paragraphs: str) -> bytes:
    """A text document; blanks are elements, as OpenDocument has them."""
    body = "".join(
        f"<text:p>{paragraph.replace('  ', ' <text:s/>')}</text:p>" for paragraph in paragraphs
    )
    content = (
        f'<office:document-content xmlns:office="{_OPEN}:office:1.0" '
        f'xmlns:text="{_OPEN}:text:1.0">'
        f"<office:body><office:text>{body}</office:text></office:body></office:document-content>"
    )
    return archive(
        **{"mimetype": "application/vnd.oasis.opendocument.text", "content.xml": content}
    )


def xlsx(*rows: tuple[str | float, ...]) -> bytes:
    """A workbook with one sheet."""
    cells = "".join(
        "<row>"
        + "".join(
            f'<c t="inlineStr"><is><t>{value}</t></is></c>'
            if isinstance(value, str)
            else f"<c><v>{value}</v></c>"
            for value in row
        )
        + "</row>"
        for row in rows
    )
    return archive(
        **{
            "[Content_Types].xml": '<Types xmlns="http://schemas.openxmlformats.org/package/2006/'
            'content-types"/>',
            "_rels/.rels": f'<Relationships xmlns="{_RELATIONS}"><Relationship Id="r1" '
            f'Type="{_OFFICE}/officeDocument" Target="xl/workbook.xml"/></Relationships>',
            "xl/workbook.xml": f'<workbook xmlns="{_SHEET}" xmlns:r="{_OFFICE}"><sheets>'
            '<sheet name="Costs" sheetId="1" r:id="r1"/></sheets></workbook>',
            "xl/_rels/workbook.xml.rels": f'<Relationships xmlns="{_RELATIONS}"><Relationship '
            f'Id="r1" Type="{_OFFICE}/worksheet" Target="worksheets/sheet1.xml"/></Relationships>',
            "xl/worksheets/sheet1.xml": f'<worksheet xmlns="{_SHEET}"><sheetData>{cells}'
            "</sheetData></worksheet>",
        }
    )


def pdf(text: str) -> bytes:
    """A document of one page."""
    stream = f"BT /F1 24 Tf 72 720 Td ({text}) Tj ET"
    objects = [
        "<</Type/Catalog/Pages 2 0 R>>",
        "<</Type/Pages/Kids[3 0 R]/Count 1>>",
        (
            "<</Type/Page/Parent 2 0 R/MediaBox[0 0 612 792]/Contents 4 0 R"
            "/Resources<</Font<</F1 5 0 R>>>>>>"
        ),
        f"<</Length {len(stream)}>>stream\n{stream}\nendstream",
        "<</Type/Font/Subtype/Type1/BaseFont/Helvetica>>",
    ]
    made, places = b"%PDF-1.4\n", []
    for number, text_of_object in enumerate(objects, 1):
        places.append(len(made))
        made += f"{number} 0 obj{text_of_object}endobj\n".encode()
    table = "".join(f"{place:010} 00000 n \n" for place in places)
    end = f"xref\n0 6\n0000000000 65535 f \n{table}trailer<</Size 6/Root 1 0 R>>\n"
    return made + f"{end}startxref\n{len(made)}\n%%EOF".encode()


def read_sample(name: str) -> bytes:
    """A file with made-up words, as LibreOffice 7.4 has saved it."""
    return lzma.decompress((Path(__file__).parent / "saved" / f"{name}.xz").read_bytes())
