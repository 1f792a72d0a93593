"""JSON over one kept HTTP/1.1 connection with TLS."""

from __future__ import annotations

import asyncio
import json
import socket
import ssl
from concurrent.futures import Future, InvalidStateError
from contextlib import suppress
from typing import Any

from . import _background
from ._config import Config
from ._errors import ConfigError, Unavailable, refusal
from ._names import Name

Json = dict[str, Any]

_SERVER_NAME = "node.lockstep.internal"
_MAX_ANSWER = 1 << 20


def load_tls(config: Config) -> ssl.SSLContext:
    if not ssl.HAS_TLSv1_3:
        raise ConfigError(f"nodes require TLS 1.3, which {ssl.OPENSSL_VERSION} lacks: use another build of Python")
    try:
        tls = ssl.create_default_context(cafile=config.ca)
        if config.cert:
            tls.load_cert_chain(config.cert, config.key, password="")
    except OSError as error:
        files = ", ".join(filter(None, (config.ca, config.cert, config.key)))
        raise ConfigError(f"cannot use the certificates {files}: {error}") from None
    tls.minimum_version = ssl.TLSVersion.TLSv1_3
    tls.set_alpn_protocols(["http/1.1"])
    return tls


async def connect(name: Name, tls: ssl.SSLContext, password: str, seconds: float) -> Connection:
    dialed: Future[socket.socket] = Future()

    def dial() -> None:
        with suppress(InvalidStateError):  # the caller has given up
            try:
                dialed.set_result(name.dial(seconds))
            except Exception as error:
                dialed.set_exception(error)

    _background.in_thread(dial)
    sock = await asyncio.wrap_future(dialed)
    _background.sockets.add(sock)
    reader, writer = await asyncio.open_connection(sock=sock, ssl=tls, server_hostname=_SERVER_NAME)
    return Connection(reader, writer, password)


class Connection:
    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, password: str) -> None:
        self._reader, self._writer = reader, writer
        self._headers = f"Host: {_SERVER_NAME}\r\nUser-Agent: lockstep-python\r\nContent-Type: application/json\r\n"
        if password:
            self._headers += f"Authorization: Bearer {password}\r\n"
        self._ready = True

    def usable(self) -> bool:
        return self._ready and not self._reader.at_eof() and self._reader.exception() is None

    def close(self) -> None:
        self._ready = False
        self._writer.transport.abort()

    async def post(self, method: str, request: Json) -> Json:
        self._ready = False
        body = json.dumps(request)
        self._writer.write(f"POST /lockstep.v1.{method} HTTP/1.1\r\n{self._headers}Content-Length: {len(body)}\r\n\r\n{body}".encode())
        first, *lines = (await self._reader.readuntil(b"\r\n\r\n")).decode("latin-1").lower().split("\r\n")
        status = int(first[9:12])
        headers = {name: value.strip() for name, _, value in (line.partition(":") for line in lines)}
        answer: Json = json.loads(await self._body(headers))
        self._ready = headers.get("connection") != "close"
        if status == 200:
            return answer
        message, reason = answer.get("message", first), headers.get("lockstep-reason", "")
        if status >= 500 or not reason:
            raise Unavailable(message, reason)
        raise refusal(status, message, reason)

    async def _body(self, headers: dict[str, str]) -> bytes:
        body = b""
        chunked = headers.get("transfer-encoding") == "chunked"
        while True:
            size = int(await self._reader.readuntil(), 16) if chunked else int(headers.get("content-length", 0))
            if len(body) + size > _MAX_ANSWER:
                raise ValueError("the answer is too large")
            body += await self._reader.readexactly(size)
            if chunked:
                await self._reader.readuntil()
            if not chunked or size == 0:
                return body
