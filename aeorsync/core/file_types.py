"""Maps file extensions to media types, regardless of the system's tables and registry.

The table of `mimetypes` is not used either, because it changes with Python. A guessed type is
stored with the file, and equal uploads to two nodes are in conflict if their types differ.
"""

_COMMON_EXTENSIONS_BY_TYPE = {
    "application/javascript": "js mjs",
    "application/json": "json",
    "application/manifest+json": "webmanifest",
    "application/msword": "doc dot wiz",
    "application/n-quads": "nq",
    "application/n-triples": "nt",
    "application/octet-stream": "a bin dll exe o obj so",
    "application/oda": "oda",
    "application/pdf": "pdf",
    "application/pkcs7-mime": "p7c",
    "application/postscript": "ai eps ps",
    "application/trig": "trig",
    "application/vnd.apple.mpegurl": "m3u m3u8",
    "application/vnd.ms-excel": "xlb xls",
    "application/vnd.ms-powerpoint": "pot ppa pps ppt pwz",
    "application/wasm": "wasm",
    "application/x-bcpio": "bcpio",
    "application/x-cpio": "cpio",
    "application/x-csh": "csh",
    "application/x-dvi": "dvi",
    "application/x-gtar": "gtar",
    "application/x-hdf": "hdf",
    "application/x-hdf5": "h5",
    "application/x-latex": "latex",
    "application/x-mif": "mif",
    "application/x-netcdf": "cdf nc",
    "application/x-pkcs12": "p12 pfx",
    "application/x-pn-realaudio": "ram",
    "application/x-python-code": "pyc pyo",
    "application/x-sh": "sh",
    "application/x-shar": "shar",
    "application/x-shockwave-flash": "swf",
    "application/x-sv4cpio": "sv4cpio",
    "application/x-sv4crc": "sv4crc",
    "application/x-tar": "tar",
    "application/x-tcl": "tcl",
    "application/x-tex": "tex",
    "application/x-texinfo": "texi texinfo",
    "application/x-troff": "roff t tr",
    "application/x-troff-man": "man",
    "application/x-troff-me": "me",
    "application/x-troff-ms": "ms",
    "application/x-ustar": "ustar",
    "application/x-wais-source": "src",
    "application/xml": "rdf wsdl xpdl xsl",
    "application/zip": "zip",
    "audio/3gpp": "3gpp",
    "audio/3gpp2": "3g2 3gpp2",
    "audio/aac": "aac adts ass loas",
    "audio/basic": "au snd",
    "audio/flac": "flac",
    "audio/mp4": "m4a",
    "audio/mpeg": "mp2 mp3",
    "audio/ogg": "ogg",
    "audio/opus": "opus",
    "audio/x-aiff": "aif aifc aiff",
    "audio/x-pn-realaudio": "ra",
    "audio/x-wav": "wav",
    "font/otf": "otf",
    "font/ttf": "ttf",
    "font/woff": "woff",
    "font/woff2": "woff2",
    "image/avif": "avif",
    "image/bmp": "bmp",
    "image/gif": "gif",
    "image/heic": "heic",
    "image/heif": "heif",
    "image/ief": "ief",
    "image/jpeg": "jpe jpeg jpg",
    "image/png": "png",
    "image/svg+xml": "svg",
    "image/tiff": "tif tiff",
    "image/vnd.microsoft.icon": "ico",
    "image/webp": "webp",
    "image/x-cmu-raster": "ras",
    "image/x-portable-anymap": "pnm",
    "image/x-portable-bitmap": "pbm",
    "image/x-portable-graymap": "pgm",
    "image/x-portable-pixmap": "ppm",
    "image/x-rgb": "rgb",
    "image/x-xbitmap": "xbm",
    "image/x-xpixmap": "xpm",
    "image/x-xwindowdump": "xwd",
    "message/rfc822": "eml mht mhtml nws",
    "text/css": "css",
    "text/csv": "csv",
    "text/html": "htm html",
    "text/n3": "n3",
    "text/plain": "bat c h ksh pl srt txt",
    "text/richtext": "rtx",
    "text/tab-separated-values": "tsv",
    "text/vtt": "vtt",
    "text/x-python": "py",
    "text/x-setext": "etx",
    "text/x-sgml": "sgm sgml",
    "text/x-vcard": "vcf",
    "text/xml": "xml",
    "video/mp4": "mp4",
    "video/mpeg": "m1v mpa mpe mpeg mpg",
    "video/quicktime": "mov qt",
    "video/webm": "webm",
    "video/x-msvideo": "avi",
    "video/x-sgi-movie": "movie",
}
_COMPRESSED_TYPES = {
    "br": "application/x-brotli",
    "bz2": "application/x-bzip2",
    "gz": "application/gzip",
    "tgz": "application/gzip",
    "xz": "application/x-xz",
    "z": "application/x-compress",
    "zst": "application/zstd",
}
CAMERA_TYPES = {
    "3gp": "video/3gpp",
    "dng": "image/x-adobe-dng",
    "m4v": "video/mp4",
    "mkv": "video/x-matroska",
}
MARKDOWN = "text/markdown"
_OPEN_XML = "application/vnd.openxmlformats-officedocument"
_OPEN_DOCUMENT = "application/vnd.oasis.opendocument"
_OFFICE_TYPES = {
    "docx": f"{_OPEN_XML}.wordprocessingml.document",
    "odp": f"{_OPEN_DOCUMENT}.presentation",
    "ods": f"{_OPEN_DOCUMENT}.spreadsheet",
    "odt": f"{_OPEN_DOCUMENT}.text",
    "pptx": f"{_OPEN_XML}.presentationml.presentation",
    "xlsx": f"{_OPEN_XML}.spreadsheetml.sheet",
}
_TYPES_BY_EXTENSION = {
    **{
        extension: kind
        for kind, extensions in _COMMON_EXTENSIONS_BY_TYPE.items()
        for extension in extensions.split()
    },
    **_COMPRESSED_TYPES,
    **CAMERA_TYPES,
    **_OFFICE_TYPES,
    **dict.fromkeys(("md", "markdown"), MARKDOWN),
}


def media_type_of_name(name: str) -> str | None:
    """Return the media type for the extension of a file name; None if it is unknown."""
    stem, _, extension = name.rpartition(".")
    return _TYPES_BY_EXTENSION.get(extension.lower()) if stem else None


def bare_media_type(media_type: str) -> str:
    """Return a media type in lowercase, without its parameters."""
    return media_type.partition(";")[0].strip().lower()
