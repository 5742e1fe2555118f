"""Scales images down, in a worker process: ``python -m aeorsync.node.thumbnails.render``.

A thumbnail is an upright JPEG in sRGB, without any of the original's metadata.
"""

import io
import warnings
from contextlib import suppress
from typing import Any, Final

from PIL import ExifTags, Image, ImageCms, ImageOps, UnidentifiedImageError

from aeorsync.runtime import worker

_MAX_MEMORY: Final = 480_000_000
"""Maximum estimated bytes for one image, so that it fits a machine with 1 GB."""
_FORMATS: Final = ["JPEG", "PNG", "GIF", "WEBP", "AVIF", "BMP"]
_JPEG_END: Final = b"\xff\xd9"
_JPEG_LOOKAHEAD: Final = 16
"""Bytes that cover what the decoder reads beyond the last row of an image."""
_QUALITY: Final = 75
_WHITE: Final = 255, 255, 255

with suppress(ImportError):
    import pillow_heif

    pillow_heif.register_heif_opener(decode_threads=1)
    _FORMATS.append("HEIF")


def render(data: bytes, side: int) -> bytes | str:
    """Return an image whose longer side has at most ``side`` pixels, or why there is none."""
    source = io.BytesIO(data)
    try:
        with Image.open(source, formats=_FORMATS) as original:
            if original.format == "JPEG" and not data.endswith(_JPEG_END):
                source.seek(0, io.SEEK_END)
                source.write(_choose_jpeg_ending(original))
            full_pixels = original.width * original.height
            scale = min(1, side / max(original.size))
            original.draft(
                None, (int(original.width * scale) or 1, int(original.height * scale) or 1)
            )
            if _estimate_memory(original, full_pixels, len(data)) > _MAX_MEMORY:
                return "it needs too much memory"
            return _encode(_scale(original, side))
    except UnidentifiedImageError:
        is_heif = data[4:8] == b"ftyp" and "HEIF" not in _FORMATS
        return "HEIC needs aeorsync[heic] on the node" if is_heif else "it is not a known image"
    except MemoryError:
        return "it needs too much memory"
    except Exception:  # noqa: BLE001  # the decoders raise errors of many types
        return "it is damaged"


def _choose_jpeg_ending(image: Image.Image) -> bytes:
    """Return the bytes to append to a JPEG that lacks its end marker, which browsers accept.

    An ordinary JPEG gets only padding, so it is still refused if rows are missing. With the
    marker, the decoder would invent those rows. A progressive JPEG cannot be decoded without the
    marker, but each of its passes covers all rows.
    """
    if image.info.get("progressive"):
        return _JPEG_END
    return bytes(_JPEG_LOOKAHEAD)


def _estimate_memory(image: Image.Image, full_pixels: int, file_size: int) -> int:
    """Return the peak bytes for an image whose scale has been chosen. The factors are measured."""
    bytes_per_pixel = {"WEBP": 16, "AVIF": 9}.get(image.format or "", 7)
    if image.has_transparency_data or image.mode.startswith("I"):
        bytes_per_pixel += 7  # converted at full size
    # The node holds the file twice, and the worker once.
    total = 3 * file_size + bytes_per_pixel * image.width * image.height
    if image.info.get("progressive"):  # the decoder keeps all coefficients, at any scale
        total += 2 * len(image.getbands()) * full_pixels
    return total


def _scale(original: Image.Image, side: int) -> Image.Image:
    image, profile = original, original.info.get("icc_profile")
    if image.mode.startswith("I"):  # 16 bits of gray, which a conversion would clip
        image = image.convert("I").point(lambda level: level / 256).convert("L")
    elif image.has_transparency_data:
        image = image if image.mode == "RGBA" else image.convert("RGBA")
    elif image.mode in {"1", "P"}:
        image = image.convert("RGB")
    image.thumbnail((side, side), Image.Resampling.BICUBIC, reducing_gap=2)
    exif = image.getexif()
    for tag in exif.keys() - {ExifTags.Base.Orientation}:
        del exif[tag]  # Pillow would encode it again, which fails if it has an unusual type
    ImageOps.exif_transpose(image, in_place=True)
    if image.mode == "RGBA":
        background = Image.new("RGB", image.size, _WHITE)
        background.paste(image, mask=image)
        image = background
    if profile:
        with suppress(ImageCms.PyCMSError):  # a damaged profile only spoils the colors
            target = ImageCms.createProfile("sRGB")
            converted = ImageCms.profileToProfile(
                image, io.BytesIO(profile), target, outputMode="RGB"
            )
            image = converted or image
    return image.convert("RGB")


def _encode(image: Image.Image) -> bytes:
    image.info.clear()  # Pillow would copy the comment
    encoded = io.BytesIO()
    image.save(encoded, "JPEG", quality=_QUALITY, optimize=True)
    return encoded.getvalue()


def _handle_call(_name: str, arguments: list[Any]) -> bytes | str:
    return render(*arguments)


if __name__ == "__main__":
    Image.MAX_IMAGE_PIXELS = None  # `render` applies its own limit, after choosing a scale
    warnings.simplefilter("ignore")
    worker.serve(_handle_call)
