"""The Media tab, previews, the Favorites screens and the sizes of folders."""

from unittest.mock import Mock

import pytest
from starlette.responses import Response

from aeorsync.node.adapters.nextcloud import folder_sizes, leaves, photos
from aeorsync.node.adapters.nextcloud.listings import ListedFiles
from tests.support.api.apps import FILES, SEARCH_OF_PHOTOS, App, approve_app, rows_of

ALL_PHOTOS = SEARCH_OF_PHOTOS.replace(b">2<", b">999<")
START_S = 1_600_000_000
FAVORITES_REPORT = b"""<oc:filter-files xmlns:d="DAV:" xmlns:oc="http://owncloud.org/ns">
<d:prop><oc:id/></d:prop><oc:filter-rules><oc:favorite>1</oc:favorite></oc:filter-rules>
</oc:filter-files>"""


@pytest.fixture
def home(call, ada):
    return App(call, approve_app(ada))


def put(app, path, second=0, content=b"x", **headers):
    headers |= {"x_oc_mtime": str(START_S + second), "x_nc_webdav_auto_mkcol": "1"}
    app("PUT", FILES + path, content, **headers).raise_for_status()


def search(app, body=ALL_PHOTOS):
    return rows_of(app("SEARCH", "/remote.php/dav", body))


def dated(operator, second, name="d:getlastmodified"):
    operands = f"<d:prop><{name}/></d:prop><d:literal>{START_S + second}</d:literal>"
    return f"<d:{operator}>{operands}</d:{operator}>"


def narrowed(condition, body=ALL_PHOTOS):
    return body.replace(b"</d:and>", f"{condition}</d:and>".encode())


def fill(app):
    """Store 2,048 photos of one byte below /all, with the seconds 0 to 3."""
    for second in range(4):
        put(app, f"/all/{second}.jpg", second)
    for level in range(9):
        app("COPY", f"{FILES}/all", destination=f"{FILES}/copy").raise_for_status()
        app("MOVE", f"{FILES}/copy", destination=f"{FILES}/all/{level}").raise_for_status()


def count_calls(monkeypatch, module, name):
    monkeypatch.setattr(module, name, counter := Mock(wraps=getattr(module, name)))
    return counter


def test_new_and_moved_photos_have_previews_even_if_not_listed_since(call, home, bob, monkeypatch):
    async def respond_with_size(_call, _side, find_version):
        return Response(str(find_version()[1].content.size))

    monkeypatch.setattr(photos, "thumbnail_response", respond_with_size)
    for size in (1, 2):
        put(home, "/new/a.png", content=b"x" * size)
        url = f"/index.php/core/preview?fileId={search(home)['/new/a.png']['fileid']}"
        assert home("GET", url).text == str(size)
        home("MOVE", f"{FILES}/new", destination=f"{FILES}/{size}").raise_for_status()
        assert home("GET", url).text == str(size)
        call.here.node.feature_state(ListedFiles).clear()  # as after a restart
        assert home("GET", url).text == str(size)
        by_path = f"/index.php/core/preview.png?x=-1&y=64&file={size}/a.png"
        assert home("GET", by_path).text == str(size)
        for address in (url, by_path.replace("file=", "file=/ada/")):
            assert bob("GET", address).status_code == 404


def test_camera_files_are_media_even_if_an_older_node_chose_their_type(home):
    for name in ("a.DNG", "a.m4v", "a.mkv"):
        put(home, "/unnamed", content=b"\0")
        home("MOVE", f"{FILES}/unnamed", destination=f"{FILES}/{name}").raise_for_status()
    put(home, "/a.3gp", content_type="audio/3gpp")
    assert set(search(home)) == {"/a.DNG", "/a.m4v", "/a.mkv", "/a.3gp"}


def test_pages_follow_date_conditions_edits_and_deletions(home):
    def names(body):
        return "".join(path[1] for path in search(home, body))

    for second, name in enumerate("caebd"):
        put(home, f"/{name}.jpg", second)
    assert names(narrowed(dated("lte", 3) + dated("gte", 1))) == "bea"
    assert names(narrowed(f"<d:or>{dated('lt', 1)}{dated('eq', 3)}</d:or>")) == "bc"
    assert names(narrowed(f"<d:not>{dated('gt', 1)}</d:not>")) == "ac"
    assert names(narrowed(dated("gt", 3, "nc:metadata-photos-original_date_time"))) == "d"
    assert not names(narrowed(f"<d:not>{dated('is-defined', 0)}</d:not>"))
    put(home, "/c.jpg", 9, b"edited")
    home("DELETE", f"{FILES}/e.jpg").raise_for_status()
    assert names(ALL_PHOTOS.replace(b"descending", b"ascending")) == "abdc"


def test_the_media_tab_of_ios_can_search_from_the_year_one(home):
    put(home, "/a.jpg")
    since = dated("gt", -62_135_769_600 - START_S, "nc:metadata-photos-original_date_time")
    assert "/a.jpg" in search(home, narrowed(since))


def test_the_recent_screen_of_ios_lists_new_files_without_their_folders(home):
    for second, path in enumerate(("/old.txt", "/docs/new.txt")):
        put(home, path, second)
    folder = "<d:prop><d:getcontenttype/></d:prop><d:literal>httpd/unix-directory</d:literal>"
    empty = '<d:prop><size xmlns="http://owncloud.org/ns"/></d:prop><d:literal>0</d:literal>'
    body = f"""<d:searchrequest xmlns:d="DAV:"><d:basicsearch>
    <d:from><d:scope><d:href>/files/ada</d:href></d:scope></d:from><d:where><d:and>
    <d:or><d:not><d:eq>{folder}</d:eq></d:not><d:eq>{empty}</d:eq></d:or>{dated("gt", 0)}
    </d:and></d:where></d:basicsearch></d:searchrequest>"""
    assert list(search(home, body.encode())) == ["/docs/new.txt"]


def test_a_warm_page_reads_few_entries_even_if_deep_or_after_a_new_photo(home, monkeypatch):
    fill(home)
    search(home, SEARCH_OF_PHOTOS)
    put(home, "/all/new.jpg", 9)
    decoded = count_calls(monkeypatch, leaves, "decode_winner")
    compared = count_calls(monkeypatch, photos, "modified_s")
    assert "/all/new.jpg" in search(home, SEARCH_OF_PHOTOS)
    deep_page = search(home, narrowed(dated("lt", 1), SEARCH_OF_PHOTOS))
    assert [path[-5:] for path in deep_page] == ["0.jpg"] * 2
    assert compared.call_count < 20
    assert decoded.call_count < 500


def test_empty_groups_count_toward_the_limit_of_a_search(home):
    assert home("SEARCH", "/remote.php/dav", narrowed("<d:and/>" * 300)).status_code == 400


def test_sizes_and_media_leave_out_what_the_app_cannot_see(call):
    root = App(call)
    for path, size in {"/a/b/c.jpg": 1, "/a/d": 20, "/a/hidden/e.jpg": 300, "/ab": 4000}.items():
        put(root, path, content=b"x" * size)
    rules = [{"/a/hidden": "--------"}, {"**": "-r--l---"}]
    limited = App(call, call.json("POST", "/auth/keys", json={"rules": rules})["key"])
    assert (root.property("/a", "size"), limited.property("/a", "size")) == ("321", "21")
    assert (len(search(root)), list(search(limited))) == (2, ["/a/b/c.jpg"])
    root("DELETE", f"{FILES}/a/d").raise_for_status()
    assert limited.property("/", "size") == "4001"


def test_a_large_folder_is_measured_over_several_listings(home, monkeypatch):
    fill(home)
    monkeypatch.setattr(folder_sizes, "_MAX_NEW_LEAVES", 16)
    assert {home.property("/all", "size") for _ in range(20)} == {"0", "2048"}
    assert sorted(row["size"] for row in home.list().values()) == ["0", "2048", "2048"]


def test_android_and_ios_list_favorites(home):
    mark = b"""<propertyupdate xmlns="DAV:"><set><prop>
    <favorite xmlns="http://owncloud.org/ns">1</favorite></prop></set></propertyupdate>"""
    for path in ("/dir/plain", "/dir/liked", "/top"):
        put(home, path)
    for path in ("/dir", "/dir/liked", "/top"):
        home("PROPPATCH", FILES + path, mark).raise_for_status()
    start = ALL_PHOTOS.partition(b"<d:where>")[0]
    end = b"""<d:where><d:eq><d:prop><oc:favorite/></d:prop><d:literal>yes</d:literal></d:eq>
    </d:where></d:basicsearch></d:searchrequest>"""
    assert set(search(home, start + end)) == {"/dir/", "/dir/liked", "/top"}
    assert list(search(home, start + end.replace(b"</d:eq>", b"</d:eq><d:is-collection/>"))) == [
        "/dir/"
    ]
    assert set(rows_of(home("REPORT", FILES, FAVORITES_REPORT))) == {"/dir/", "/dir/liked", "/top"}
    assert list(rows_of(home("REPORT", f"{FILES}/dir", FAVORITES_REPORT))) == ["/dir/liked"]
    by_tag = FAVORITES_REPORT.replace(b"favorite", b"systemtag")
    assert home("REPORT", FILES, by_tag).status_code == 400
