"""Connect protocol client using JSON over a persistent HTTPS connection. Connection failures raise OSError or ValueError."""

import json
import math
import os
import time
from collections.abc import Callable
from contextlib import suppress
from typing import Any

from ._clock import now
from ._config import Config
from ._dns import CachingResolver
from ._errors import Unavailable, error_from_code
from ._loop import EventLoop
from ._native import sockets
from ._tls import CertificateLoader

Json = dict[str, Any]

_DEFAULT_SERVER_NAME = "node.lockstep.internal"
_MAX_RESPONSE_BYTES = 64 << 20  # the state of a session with 100,000 locks
_END_OF_STREAM_FLAG = 2
_IDLE_TICK_INTERVAL = 0.25


class Connection:
    """A connection to a node. While waiting for data, it calls on_idle with the elapsed seconds several times per second."""

    def __init__(self, loop: EventLoop, config: Config, certificates: CertificateLoader) -> None:
        self._loop, self._ssl = loop, certificates.ssl
        name = config.server_name or _DEFAULT_SERVER_NAME
        self._headers = f"Host: {name}\r\nUser-Agent: lockstep-python\r\n"
        if config.password:
            self._headers += f"Authorization: Bearer {config.password}\r\n"
        self._incoming, self._outgoing = self._ssl.MemoryBIO(), self._ssl.MemoryBIO()
        self._tls = certificates.current_context().wrap_bio(self._incoming, self._outgoing, server_hostname=name)
        self._certificates, self._cert_expires_at = certificates, math.inf
        self._socket: Any = None
        self._plaintext, self._stream_buffer = bytearray(), bytearray()
        self._chunked = self._closed = self.reusable = False
        self._unread_body_bytes = 0
        self.timeout = self.used_at = 0.0
        self.on_idle: Callable[[float], object] = lambda _: None

    async def open(self, resolver: CachingResolver) -> None:
        *others, last = await resolver.addresses(self.timeout)
        for address in others:
            with suppress(OSError):
                await self._dial(address, self.timeout / 3)
                break
        else:
            await self._dial(last, self.timeout)
        while True:
            with suppress(self._ssl.SSLWantReadError):
                self._tls.do_handshake()
                self._cert_expires_at = self._ssl.cert_time_to_seconds(self._tls.getpeercert()["notAfter"])
                return
            await self._flush()
            await self._receive()

    def is_trusted(self) -> bool:
        """False if the node certificate has expired or a CA has been removed since the handshake."""
        return time.time() <= self._cert_expires_at and self._certificates.still_trusts(self._tls.context)

    def close(self) -> None:
        self._closed, self.reusable = True, False
        self._loop.close_socket(self._socket)

    async def post(self, method: str, request: Json, headers: str) -> Json:
        received = await self._send_request(method, "json", json.dumps(request).encode(), headers)
        return await self._read_json_body(received)

    async def begin_stream(self, method: str, request: Json, headers: str) -> None:
        body = json.dumps(request).encode()
        await self._send_request(method, "connect+json", b"\0" + len(body).to_bytes(4, "big") + body, headers)

    async def next_message(self) -> Json:
        """Raises an Error at the end of the stream."""
        buffer = self._stream_buffer
        while len(buffer) < (end := 5 + int.from_bytes(buffer[1:5], "big")):
            chunk = await self._read_chunk()
            if not chunk or end > _MAX_RESPONSE_BYTES:
                raise ValueError("stream ended unexpectedly")
            buffer += chunk
        if not self.is_trusted():
            raise ConnectionError("the node certificate must be verified again")
        flags, message = buffer[0], _parse_json_object(buffer[5:end])
        del buffer[:end]
        if flags & _END_OF_STREAM_FLAG:
            error = message.get("error", {})
            reason = message.get("metadata", {}).get("Lockstep-Reason", [""])[0]
            raise error_from_code(error.get("code", ""), error.get("message", "the stream has ended"), reason)
        return message

    async def _send_request(self, method: str, media: str, body: bytes, headers: str) -> dict[str, str]:
        self.reusable = False
        head = f"POST /lockstep.v1.{method} HTTP/1.1\r\n{self._headers}{headers}"
        self._tls.write(f"{head}Content-Type: application/{media}\r\nContent-Length: {len(body)}\r\n\r\n".encode() + body)
        await self._flush()
        first, *lines = (await self._read_until(b"\r\n\r\n")).decode("latin-1").lower().split("\r\n")
        received = {name: value.strip() for name, _, value in (line.partition(":") for line in lines)}
        self._chunked, self._unread_body_bytes = received.get("transfer-encoding") == "chunked", int(received.get("content-length", 0))
        if first[9:12] == "200":
            return received
        if "lockstep-reason" not in received:
            raise Unavailable(f"proxy returned HTTP status {first[9:80]}")
        error = await self._read_json_body(received)
        raise error_from_code(error.get("code", ""), error.get("message", first), received["lockstep-reason"])

    async def _read_json_body(self, headers: dict[str, str]) -> Json:
        body = bytearray()
        while len(body) < _MAX_RESPONSE_BYTES and (chunk := await self._read_chunk()):
            body += chunk
        response = _parse_json_object(body)
        self.reusable = not self._closed and headers.get("connection") != "close"
        return response

    async def _read_chunk(self) -> bytearray:
        """Returns the next chunk of the body, or an empty chunk at the end."""
        if not self._chunked:
            size, self._unread_body_bytes = self._unread_body_bytes, 0
            return await self._read(size)
        size = int(await self._read_until(b"\r\n"), 16)
        return (await self._read(size + 2))[:size]

    async def _read_until(self, separator: bytes) -> bytearray:
        while (index := self._plaintext.find(separator)) < 0:
            await self._decrypt()
        return (await self._read(index + len(separator)))[:index]

    async def _read(self, size: int) -> bytearray:
        while len(self._plaintext) < size:
            await self._decrypt()
        data = self._plaintext[:size]
        del self._plaintext[:size]
        return data

    async def _decrypt(self) -> None:
        if len(self._plaintext) > _MAX_RESPONSE_BYTES:
            raise ValueError("response is too large")
        if not self._incoming.pending:
            await self._receive()
        with suppress(self._ssl.SSLWantReadError):
            data = self._tls.read(16 << 10)  # a whole record
            if not data:
                raise ConnectionError("connection closed")
            self._plaintext += data

    async def _receive(self) -> None:
        await self._wait_for_socket(self.timeout)
        with suppress(BlockingIOError):
            data = self._socket.recv(64 << 10)
            if not data:
                raise ConnectionError("connection closed")
            self._incoming.write(data)

    async def _flush(self) -> None:
        data = self._outgoing.read()
        while data:
            try:
                data = data[self._socket.send(data, getattr(sockets, "MSG_NOSIGNAL", 0)) :]
            except BlockingIOError:
                await self._wait_for_socket(self.timeout, write=True)

    async def _dial(self, address: Any, seconds: float) -> None:
        self._loop.close_socket(self._socket)
        self._socket = sockets.socket(address[0], sockets.SOCK_STREAM)
        self._loop.sockets.add(self._socket)
        self._socket.setblocking(False)
        self._socket.setsockopt(sockets.IPPROTO_TCP, sockets.TCP_NODELAY, 1)
        with suppress(BlockingIOError):
            self._socket.connect(address[4])
        await self._wait_for_socket(seconds, write=True)
        if code := self._socket.getsockopt(sockets.SOL_SOCKET, sockets.SO_ERROR):
            raise OSError(code, os.strerror(code))

    async def _wait_for_socket(self, seconds: float, *, write: bool = False) -> None:
        started_at = now()
        while not await self._loop.wait_for_socket(self._socket, _IDLE_TICK_INTERVAL, write=write):
            if now() - started_at >= seconds:
                raise TimeoutError("request timed out")
            self.on_idle(now() - started_at)
        if self._closed:
            raise ConnectionError("the client switched to another node")


def _parse_json_object(text: bytearray) -> Json:
    decoded = json.loads(text.decode())
    if not isinstance(decoded, dict):
        raise ValueError("response is not a JSON object")
    return decoded
