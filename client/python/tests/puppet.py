"""Makes a call for each line from e2e/clients_puppet_test.go. client/typescript/test/puppet.ts does the same."""

import logging
import subprocess
import sys
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from functools import partial

import lockstep
from lockstep._routes import place_of

logging.basicConfig(level=logging.DEBUG, stream=sys.stdout, format="log %(message)s")
client = lockstep.Client()
stopped = threading.Event()
held: list[lockstep.Grant] = []


def say(line: str) -> None:
    sys.stdout.write(line + "\n")  # print would write twice


def lock(wait: str, *paths: str) -> int:
    with client.lock(*paths, wait=float(wait)) as grant:
        return grant.token


def nested(outer: str, wait: str, inner: str) -> int:
    with client.lock(outer):
        return lock(wait, inner)


def adopt(secret: str) -> str:
    with client.adopt(secret) as grant:
        grant.set_value("adopted")
        return grant.path


def watch(path: str) -> None:
    for event in client.watch(path, recursive=True, confirm=True):
        say(f"watch {path} {event.kind} {event.path} {event.value.data.decode() or event.reason}")


def flood(path: str) -> None:
    def repeat(call: Callable[[], object]) -> None:
        while not stopped.wait(0.01):
            with suppress(lockstep.Error):
                call()

    for call in [partial(lock, "0", path), partial(client.get_value, path), client.rate_limiter(path + "-rate", 9, 1).allow] * 8:
        threading.Thread(target=repeat, args=(call,), daemon=True).start()


def count(path: str, *psql: str) -> int:
    """Adds to a row until "stop", and keeps a copy in the lock's value."""
    shell = subprocess.Popen([*psql, "-qAt"], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)

    def query(sql: str) -> int:
        print(sql, file=shell.stdin, flush=True)
        return int(shell.stdout.readline() if shell.stdout else "")

    added = 0
    while not stopped.wait(0.02):
        with client.lock(path) as grant:
            n = query(f"SELECT n FROM counters WHERE path = '{path}';")
            assert int(client.get_value(path).data or 0) == n
            time.sleep(0.002)
            grant.set_value(str(query(f"SELECT store('{path}', {grant.token}, {grant.floor}, {n + 1}, 'python');")))
            added += 1
    return added


calls: dict[str, Callable[..., object]] = {
    "lock": lock, "nested": nested, "adopt": adopt, "watch": watch, "flood": flood, "count": count, "stop": stopped.set,
    "set": client.set_value,
    "get": lambda path: client.get_value(path).data.decode(),
    "holders": lambda path: len(client.explain(path).holders),
    "elect": lambda path: held.append(client.elect(path, "me").acquire()),
    "resign": lambda: held.pop().release(),
    "lease": lambda path: client.acquire_lease(path, ttl=60).secret,
    "allow": lambda path: int(client.rate_limiter(path, 1000, 0.1).allow()),
    "once": lambda path: int(client.once(path, "tick", lambda _: None)),
    "slots": lambda *paths: " ".join(str(place_of(path)[1]) for path in paths),
}


def answer(number: str, name: str, *args: str) -> None:
    try:
        say(f"{number} ok {calls[name](*args)}")
    except Exception as error:
        say(f"{number} {type(error).__name__} {getattr(error, 'reason', '')}: {error}")


for line in sys.stdin.buffer:
    threading.Thread(target=answer, args=line.decode().split(), daemon=True).start()
