"""Reads the YAML that Lockstep's commands write: nested mappings, texts, lists of texts, and comments."""

from __future__ import annotations

import re
from dataclasses import dataclass

from ._errors import ConfigError

_QUOTED = r"""'(?:[^']|'')*'|"(?:[^"\\]|\\["\\tn ]|\\x[0-9a-fA-F]{2}|\\u[0-9a-fA-F]{4}|\\U000[0-9a-fA-F]{5})*\""""
_START = r"""(?![\s,\[\]{}#&*!|>'"%@`]|[-?:](?:\s|$))"""
_TEXT = rf"{_QUOTED}|{_START}(?:[^ \t:]|:(?=\S)| +(?=[^\s#:]))+"
_ITEM = rf"{_QUOTED}|{_START}[^\s,\[\]{{}}]+(?<!:)"
_LIST = rf"\[ *(?:(?:{_ITEM}) *(?:, *|(?=\])))*\]"
_LINE = rf"( *)(?:- +({_TEXT})|({_TEXT}):(?: +({_LIST}|{_TEXT}))?)(?:[ \t]+#.*|[ \t]*)"


@dataclass
class Node:
    """A value, and its place as FILE:LINE."""

    at: str
    value: str | list[Node] | dict[str, Node] | None = None

    def wrong(self, detail: str) -> ConfigError:
        return ConfigError(f"{self.at}: {detail}")


def parse(name: str, text: str) -> Node:
    root = last = Node(name)
    blocks: list[tuple[float, Node]] = []  # the open mappings and lists, with the indentation of their entries
    for number, line in _unfolded(text):
        if line.strip()[:1] in ("", "#") or (line == "---" and not blocks):
            continue
        node = Node(f"{name}:{number}")
        match = re.fullmatch(_LINE, line)
        if not match:
            raise node.wrong("the Python client reads only `name: value` and `name: [a, b]`, as `lockstep config add` writes them")
        spaces, item, key, value = match.groups()
        depth = len(spaces) + (0.5 if item else 0)  # a list may begin in the column of its name
        if last.value is None and (not blocks or depth > blocks[-1][0]):
            last.value = [] if item else {}
            blocks.append((depth, last))
        while len(blocks) > 1 and depth < blocks[-1][0]:
            blocks.pop()
        if depth != blocks[-1][0]:
            raise node.wrong("indent this line like the other entries of its block")
        if item or value:
            node.value = _value(node, item or value)
        entries = blocks[-1][1].value
        if isinstance(entries, list):
            entries.append(node)
        elif isinstance(entries, dict) and entries.setdefault(_unquote(key), node) is not node:
            raise node.wrong(f"{key} is set twice: remove one")
        last = node
    return root


def _unfolded(text: str) -> list[tuple[int, str]]:
    """Numbers the lines, and joins those over which a long value was spread."""
    lines: list[tuple[int, str]] = []
    for number, line in enumerate(text.split("\n"), 1):
        if lines and _continues(lines[-1][1], line):
            lines[-1] = (lines[-1][0], f"{lines[-1][1].rstrip()} {line.lstrip()}")
        else:
            lines.append((number, line))
    return lines


def _continues(before: str, line: str) -> bool:
    begun = re.match(rf"( *)(?:{_TEXT}): +([^\s#].*)", before)
    if not begun or not line.startswith(begun[1] + " "):
        return False
    return not re.fullmatch(_LINE, before) or bool(re.fullmatch(_TEXT, f"{begun[2]} {line.strip()}"))


def _value(node: Node, text: str) -> str | list[Node]:
    if text in ("~", "null", "Null", "NULL"):
        raise node.wrong("this has no value: set one, or remove the line")
    if text[0] == "[":
        return [Node(node.at, _unquote(item)) for item in re.findall(_ITEM, text)]
    return _unquote(text)


def _unquote(text: str) -> str:
    if text[0] == "'":
        return text[1:-1].replace("''", "'")
    if text[0] == '"':
        text = re.sub(r"(\\\\)|\\( )", r"\1\2", text)  # Python has no escape for a space
        return text[1:-1].encode("ascii", "backslashreplace").decode("unicode_escape")
    return text
