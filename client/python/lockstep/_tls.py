"""Loads certificates from files or PEM text. Errors never include the PEM contents."""

import os
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Any
lazy import tempfile

from ._clock import now
from ._config import Config
from ._config_files import is_pem, read_file
from ._errors import ConfigError
from ._pem import read_certificates

_RELOAD_INTERVAL = 1.0


class CertificateLoader:
    def __init__(self, config: Config) -> None:
        import ssl  # imported lazily so that gevent can patch it first

        if not ssl.HAS_TLSv1_3:
            raise ConfigError(f"nodes require TLS 1.3, which {ssl.OPENSSL_VERSION} does not support: use another build of Python")
        self.ssl, self._config = ssl, config
        self._checked_at = now()
        self._files = [value for value in (config.ca, config.cert, config.key) if value and not is_pem(value)]
        try:
            self._loaded_versions, self._context = self._file_versions(), self._load_context()
        except (OSError, ValueError, TypeError) as error:
            raise ConfigError(f"failed to load certificates {', '.join(self._files) or 'from PEM text'}: {error}") from None

    def current_context(self) -> Any:
        """Returns the SSLContext for a new connection."""
        self._checked_at = now()
        with suppress(OSError, ValueError, ConfigError):  # the files may be mid-rotation
            versions = self._file_versions()
            if versions != self._loaded_versions:
                self._loaded_versions, self._context = versions, self._load_context()
        return self._context

    def still_trusts(self, context: Any) -> bool:
        """Reports whether every CA of an earlier SSLContext is still trusted."""
        current = self.current_context() if now() - self._checked_at >= _RELOAD_INTERVAL else self._context
        return context is current or set(context.get_ca_certs(binary_form=True)) <= set(current.get_ca_certs(binary_form=True))

    def _file_versions(self) -> list[tuple[int, int]]:
        return [(info.st_ino, info.st_mtime_ns) for info in map(os.stat, self._files)]

    def _load_context(self) -> Any:
        config, context = self._config, self.ssl.SSLContext(self.ssl.PROTOCOL_TLS_CLIENT)
        context.verify_flags |= self.ssl.VERIFY_X509_PARTIAL_CHAIN  # allows trusting an intermediate CA without its root
        context.hostname_checks_common_name = False  # many CAs don't validate the common name
        context.set_alpn_protocols(["http/1.1"])
        context.load_verify_locations(cadata="".join(read_certificates(config.ca)))
        if config.cert:
            if not is_pem(config.key):
                read_file(config.key)  # OpenSSL has no size limit
            with _pem_as_file("".join(read_certificates(config.cert))) as cert, _pem_as_file(config.key) as key:
                context.load_cert_chain(cert, key, password="")
        return context


@contextmanager
def _pem_as_file(value: str) -> Iterator[str]:
    """Exposes PEM text as a file, as the ssl module requires. On Linux, it is never written to disk."""
    if not is_pem(value):
        yield value
    elif sys.platform == "linux" and hasattr(os, "memfd_create") and os.path.isdir("/proc/self/fd"):
        with open(os.memfd_create("lockstep"), "wb", buffering=0) as file:
            file.write(value.encode())
            yield f"/proc/self/fd/{file.fileno()}"
    else:
        with tempfile.TemporaryDirectory() as directory, open(os.path.join(directory, "pem"), "wb", buffering=0) as file:
            file.write(value.encode())
            yield os.path.join(directory, "pem")
