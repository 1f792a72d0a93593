"""Finds the certificates in PEM data, by the same rules as the Go package transport/certs."""

import re

from ._config_files import is_pem, read_file

# Matches a whole block, or else a line that a damaged block leaves behind.
_BLOCK_OR_FRAGMENT = (
    rb"(?m)^-----BEGIN ([A-Z0-9 ]+)-----[ \t]*\r?\n([A-Za-z0-9+/=\s]*\n)-----END \1-----[ \t]*\r?$"
    rb"|^(?![ \t]*#).*-----|^-+\Z|^[A-Za-z0-9+/]{64}\r?\n"
)


def read_certificates(pem_or_path: str) -> list[str]:
    """Returns each certificate as a PEM block. Raises ValueError for a damaged block, which OpenSSL might skip."""
    name, data = ("the PEM text", pem_or_path.encode()) if is_pem(pem_or_path) else (pem_or_path, read_file(pem_or_path))
    data = data.replace("\ufeff".encode(), b"")
    blocks = []
    for match in re.finditer(_BLOCK_OR_FRAGMENT, data):
        if match[1] == b"CERTIFICATE":
            blocks.append(f"-----BEGIN CERTIFICATE-----\n{b'\n'.join(match[2].split()).decode()}\n-----END CERTIFICATE-----\n")
        elif not match[1] or b"CERTIFICATE" in match[1]:
            line = data.count(b"\n", 0, match.start()) + 1
            raise ValueError(f"line {line} of {name} is part of an incomplete, damaged, indented or unsupported block")
    if not blocks:
        raise ValueError(f"{name} has no CERTIFICATE block: expected PEM text in UTF-8")
    return blocks
