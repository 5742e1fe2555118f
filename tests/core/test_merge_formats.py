"""A merge never breaks JSON, TOML, XML, YAML or CSV, and hostile files cost little."""

import codecs

import pytest

from aeorsync.core.text_merge import Refusal, merge_texts

FORMS = [str.encode, lambda text: codecs.BOM_UTF8 + text.replace("\n", "\r\n").rstrip().encode()]


def merge_insertions(path, form, first, second, encode=str.encode):
    """Let each side fill one of the two gaps of a text. Return the result, and the combination."""
    gaps = (("", ""), (first, ""), ("", second), (first, second))
    ancestor, *sides, both = (encode(form % texts) for texts in gaps)
    return merge_texts(ancestor, sides, path=path), both


@pytest.mark.parametrize("encode", FORMS)
@pytest.mark.parametrize(
    ("path", "form", "entry"),
    [
        ("a.canvas", '{\n%s"a": 1,\n%s"z": 2\n}\n', '"{}": {},\n'),
        ("a.json", '// top\n{\n%s"a": "//\\"", /* , */\n%s"z": [2,],\n}\n', '"{}": {},\n'),
        ("a.toml", "[t]\n%sa = 1\n%sz = 2\n", "{} = {}\n"),
        ("a.TOML", "a = 1\n%s[m]\n%s[z]\n", "[{}]\nv = {}\n"),
        ("a.yaml", "t: !Ref\n%s  a: &x 1\n%s  z: *x\n", "  {}: {}\n"),
        ("a.yml", "x: 1\n---\n%sa: 1\n%sz: 2\n", "'{}': {}\n"),
        ("a.svg", '<?xml version="1.0"?>\n<t\n%s a="1"\n%s z="2"/>\n', ' {}="{}"\n'),
        ("a.xml", "<t>\n%s<a/>\n%s</t>\n", '<string name="{}">{}</string>\n'),
        ("a.plist", "<dict>\n%s<key>a</key><true/>\n%s</dict>\n", "<key>{}</key><i>{}</i>\n"),
    ],
)
def test_new_keys_merge_unless_both_sides_add_the_same_key(path, form, entry, encode):
    first = entry.format("k", 1)
    result, both = merge_insertions(path, form, first, entry.format("n", 2), encode)
    assert result == both
    result, _ = merge_insertions(path, form, first, entry.format("k", 2), encode)
    assert result is (Refusal.INVALID_JSON if "{" in form else Refusal.INVALID_FORMAT)


def test_a_key_that_was_repeated_before_does_not_prevent_a_merge():
    result, both = merge_insertions("a.yaml", "a: 1\n%sa: 2\n%sz: 3\n", "b: 1\n", "c: 1\n")
    assert result == both


def test_a_template_that_never_parsed_is_merged_like_any_text():
    result, both = merge_insertions("a.yaml", "{{ if }}: [\n%sa\n%sz\n", "b\n", "c\n")
    assert result == both


def test_yaml_gains_no_alias_without_its_anchor():
    ancestor = b"a: &x 1\nb: 2\nc: 3\n"
    sides = [ancestor.replace(b"&x ", b""), ancestor + b"d: *x\n"]
    assert merge_texts(ancestor, sides, path="a.yaml") is Refusal.INVALID_FORMAT


@pytest.mark.parametrize("encode", FORMS)
@pytest.mark.parametrize("delimiter", ",;\t|")
@pytest.mark.parametrize("title", ["", "Costs\n\n"])
@pytest.mark.parametrize("gap", ["", "\n\n"])
def test_a_table_gains_rows_but_none_with_too_few_cells(title, delimiter, gap, encode):
    def merge(*texts):
        ancestor, *sides = (encode(title + text.replace("/", delimiter)) for text in texts)
        return merge_texts(ancestor, sides, path="a.csv")

    table, row = f'item/amount\n"rent/\nflat"/"9,5"\nfood/40\n{gap}end/\n', "laptop/1200\n"
    wider = table.replace("/a", "/vat/a").replace('"/"', '"/0/"').replace("/4", "/7/4")
    wider = wider.replace("end/", "end//")
    longer = table.replace("end/", row + "end/")
    assert merge(table, wider, longer) in {Refusal.OVERLAP, Refusal.INVALID_FORMAT}
    both = encode(title + longer.replace("item", "what").replace("/", delimiter))
    assert merge(table, table.replace("item", "what"), longer) == both


def test_a_row_between_blank_lines_does_not_merge_with_a_new_column():
    table = b"a;b\n1;2\n \n  \n3;4\n"
    sides = [table.replace(b";", b";0;"), table.replace(b"\n \n", b"\n \n5;6\n")]
    assert merge_texts(table, sides, path="a.csv") is Refusal.INVALID_FORMAT


ENTITIES = "".join(f'<!ENTITY e{n + 1} "{f"&e{n};" * 10}">' for n in range(12))
HOSTILE = {
    "entities.xml": f'<!DOCTYPE t [<!ENTITY e0 "x">{ENTITIES}]><t a="&e12;"/>',
    "long entity.xml": f'<!DOCTYPE t [<!ENTITY e "{"x" * 99_999}">]><t>{"&e;" * 99_999}</t>',
    "deep.json": "[" * 99_999,
    "deep.yaml": "[" * 99_999,
    "deep.toml": "a = " + "[" * 99_999,
    "dotted.toml": "a." * 99_999 + "a = 1",
    "short rows.md": ("|a" * 500 + "\n" + "|-" * 500 + "\n" + "x\n" * 120 + "\n") * 50,
    "quotes.md": "> ```\nlazy\n" * 50_000,
}


@pytest.mark.parametrize("path", HOSTILE)
def test_a_file_that_would_be_expensive_to_parse_is_refused(path):
    result, _ = merge_insertions(path, HOSTILE[path] + "\n \n%s  \n%s", "\t\n", "\t \n")
    assert result is Refusal.TOO_COMPLEX


def test_thousands_of_quotes_with_lazy_lines_still_merge():
    text = "> ```\nlazy\n" * 5000 + "\n \n%s  \n%s"
    result, both = merge_insertions("quotes.md", text, "\t\n", "\t \n")
    assert result == both


def test_yaml_aliases_are_not_expanded():
    aliases = "".join(f"a{n + 1}: &a{n + 1} [{f'*a{n}, ' * 10}]\n" for n in range(30))
    result, both = merge_insertions("a.yaml", f"%sa0: &a0 x\n{aliases}%s", "b: 1\n", "c: 1\n")
    assert result == both
