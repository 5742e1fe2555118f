"""A thumbnail is small and upright, has no metadata, and is refused for what is no photo."""

import io
import random
import struct

import pytest
from PIL import Image, ImageOps

from aeorsync.node.thumbnails.render import render
from tests.support.pictures import blank_png


def encode(image, kind="JPEG", **options):
    image.save(encoded := io.BytesIO(), kind, **options)
    return encoded.getvalue()


def decode(data):
    assert isinstance(data, bytes), data
    return Image.open(io.BytesIO(data), formats=["JPEG"])


@pytest.mark.parametrize("kind", ["JPEG", "PNG", "GIF", "WEBP", "AVIF", "BMP", "HEIF"])
def test_each_format_is_scaled_down_and_keeps_its_color(kind):
    thumbnail = decode(render(encode(Image.new("RGB", (1024, 256), "red"), kind), 512))
    assert thumbnail.size == (512, 128)
    assert thumbnail.getpixel((9, 9)) == pytest.approx((255, 0, 0), abs=12)


def test_a_photo_is_turned_upright_and_loses_its_location_and_comment():
    exif = Image.Exif()
    exif[0x112], exif[0x10E], exif[0x8825] = 6, "secret place", {1: "N"}
    data = render(encode(Image.new("RGB", (60, 40)), exif=exif, comment="secret text"), 512)
    assert (decode(data).size, dict(decode(data).getexif())) == ((40, 60), {})
    assert b"secret" not in data


def test_transparency_becomes_white():
    assert decode(render(encode(Image.new("RGBA", (8, 8)), "PNG"), 512)).getpixel((1, 1))[0] > 250


def test_an_image_with_too_many_pixels_is_not_decoded():
    assert render(blank_png(9000), 512) == "it needs too much memory"


def jpeg_claiming(width, height, **options):
    data = encode(Image.new("RGB", (17, 19)), **options)
    return data.replace(struct.pack(">HH", 19, 17), struct.pack(">HH", height, width), 1)


def test_a_huge_jpeg_is_refused_only_if_it_is_progressive(monkeypatch):
    monkeypatch.setattr(Image, "MAX_IMAGE_PIXELS", None)  # as in the worker
    assert render(jpeg_claiming(12000, 9000, progressive=True), 512) == "it needs too much memory"
    assert decode(render(jpeg_claiming(12000, 9000), 512)).size == (512, 384)


def test_a_progressive_photo_of_48_megapixels_gets_a_thumbnail():
    assert decode(render(jpeg_claiming(8064, 6048, progressive=True), 512)).size == (512, 384)


def test_transparency_counts_toward_the_memory_limit():
    data = encode(Image.new("1", (7500, 7500)), "PNG", transparency=0)
    assert render(data, 512) == "it needs too much memory"


@pytest.mark.parametrize("kind", ["TIFF", "EPS", "ICO"])
def test_other_decoders_are_never_used(kind):
    assert render(encode(Image.new("RGB", (16, 16)), kind), 512) == "it is not a known image"


@pytest.mark.filterwarnings("ignore")
@pytest.mark.parametrize("kind", ["JPEG", "PNG", "GIF", "WEBP"])
def test_a_damaged_image_gives_a_thumbnail_or_a_reason(kind):
    rng, original = (
        random.Random(1),
        encode(Image.effect_mandelbrot((32, 32), (-2, -1, 1, 1), 9), kind),
    )
    assert isinstance(render(original[: len(original) // 3], 512), str)
    for _ in range(50):
        damaged = bytearray(original)
        damaged[rng.randrange(len(damaged))] = rng.randrange(256)
        result = render(bytes(damaged), 512)
        assert isinstance(result, str) or max(decode(result).size) <= 512


@pytest.mark.parametrize("progressive", [False, True])
@pytest.mark.parametrize("missing", [1, 2])
def test_a_jpeg_without_its_end_marker_has_a_thumbnail(progressive, missing):
    photo = encode(Image.new("RGB", (1024, 256), "red"), progressive=progressive)
    thumbnail = decode(render(photo[:-missing], 512))
    assert thumbnail.getpixel((511, 127)) == pytest.approx((255, 0, 0), abs=12)


def test_a_jpeg_that_lacks_rows_is_reported_as_damaged():
    photo = encode(Image.new("RGB", (1024, 256), "red"))
    assert render(photo[: len(photo) * 3 // 4], 512) == "it is damaged"


@pytest.mark.parametrize("orientation", range(1, 9))
def test_a_photo_with_a_gps_tag_of_the_wrong_type_is_turned_upright(orientation):
    exif, image = Image.Exif(), Image.new("L", (64, 32))
    exif[0x112], exif[0x8825] = orientation, {1: "N"}
    image.paste(255, (0, 0, 16, 16))
    valid = encode(image, exif=exif)
    odd = valid.replace(b"\0\1\0\2\0\0\0\2N", b"\0\2\0\2\0\0\0\2N")  # a latitude as text
    assert odd != valid
    thumbnail, upright = decode(render(odd, 512)), ImageOps.exif_transpose(decode(valid))
    assert (thumbnail.size, thumbnail.getbbox()) == (upright.size, upright.getbbox())
