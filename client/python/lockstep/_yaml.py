"""Parses the YAML subset of client configuration files: no anchors, tags or block scalars."""

import re
from dataclasses import dataclass

from ._errors import ConfigError

_QUOTED_SCALAR = r"""'(?:[^']|'')*'|"(?:[^"\\]|\\["\\/tn \n]|\\x[0-9a-fA-F]{2}|\\u[0-9a-fA-F]{4}|\\U000[0-9a-fA-F]{5})*\""""
_PLAIN_START = r"""(?![\s,\[\]{}#&*!|>'"%@`]|[-?:]\s)"""
_PLAIN_SCALAR = r"(?:[^\s:]|:(?=\S)|[ \t]+(?=[^\s#:]))+"
_FLOW_PLAIN_SCALAR = r"(?:[^\s:,\[\]{}]|:(?=[^\s,\[\]{}])|\s+(?=[^\s#:,\[\]{}]))+"
_MAPPING_KEY = rf"({_QUOTED_SCALAR}|{_PLAIN_START}{_PLAIN_SCALAR})[ \t]*:(?=\s)"
_SPACE_AND_COMMENTS = re.compile(r"(?:\s|#.*)*")


@dataclass
class YamlNode:
    """A value and its source location (FILE:LINE)."""

    location: str
    value: str | list[YamlNode] | dict[str, YamlNode] | None = None

    def new_error(self, detail: str) -> ConfigError:
        return ConfigError(f"{self.location}: {detail}")


def parse_yaml(name: str, text: str) -> YamlNode:
    parser, root = _Parser(name, text + "\n"), YamlNode(name)
    parser.accept(r"---(?=\s)")
    parser.parse_block(root, -1)
    parser.accept(r"\.\.\.(?=\s)")
    parser.expect(r"\Z")
    return root


class _Parser:
    """A recursive descent parser. Its offset is always at a token, or at the end."""

    def __init__(self, name: str, text: str) -> None:
        self._name, self._text, self._offset = name, text, 0
        self.accept("")

    def _peek(self, pattern: str) -> re.Match[str] | None:
        return re.compile(pattern).match(self._text, self._offset)

    def accept(self, pattern: str) -> re.Match[str] | None:
        match = self._peek(pattern)
        if match and (blank := _SPACE_AND_COMMENTS.match(self._text, match.end())):
            self._offset = blank.end()
        return match

    def expect(self, pattern: str) -> re.Match[str]:
        if match := self.accept(pattern):
            return match
        raise self._new_node().new_error("invalid YAML: check the indentation, and use no anchors, tags or block scalars")

    def _new_node(self) -> YamlNode:
        line = self._text.rstrip().count("\n", 0, self._offset) + 1
        return YamlNode(f"{self._name}:{line}")

    def _indentation(self) -> float | None:
        """Returns the indentation of the next token, or None if it does not start its line."""
        before = self._text[self._text.rfind("\n", 0, self._offset) + 1 : self._offset]
        if self._peek(r"\Z|\.\.\.\s"):
            return -1
        return None if before.strip(" ") else len(before) + (0.5 if self._peek(r"-\s") else 0)  # a list may align with its key

    def parse_block(self, node: YamlNode, parent: float) -> YamlNode:
        depth = self._indentation()
        if depth is not None and depth <= parent:
            return node
        if depth is not None and self._peek(r"-\s"):
            node.value = []
            while self._indentation() == depth:
                item = self._new_node()
                self.expect("-")
                node.value.append(self.parse_block(item, depth))
        elif depth is not None and self._peek(_MAPPING_KEY):
            node.value = {}
            while self._indentation() == depth:
                self.parse_block(self._parse_key(node.value, _MAPPING_KEY), depth)
        else:
            self._parse_flow(node, rf"{_PLAIN_SCALAR}(?:[ \t]*\n {{{int(parent) + 1},}}(?![\s#]){_PLAIN_SCALAR})*")
        return node

    def _parse_key(self, mapping: dict[str, YamlNode], pattern: str) -> YamlNode:
        node, key = self._new_node(), _unquote(self.expect(pattern)[1])
        if mapping.setdefault(key, node) is not node:
            raise node.new_error(f"{key} is set twice: remove one")
        return node

    def _parse_flow(self, node: YamlNode, scalar_pattern: str = _FLOW_PLAIN_SCALAR) -> YamlNode:
        if self.accept(r"\["):
            node.value = []
            while not self.accept(r"\]"):
                node.value.append(self._parse_flow(self._new_node()))
                self.expect(r",|(?=\])")
        elif self.accept("{"):
            node.value = {}
            while not self.accept("}"):
                self._parse_flow(self._parse_key(node.value, rf"({_QUOTED_SCALAR}|{_PLAIN_START}{_FLOW_PLAIN_SCALAR})\s*:"))
                self.expect(",|(?=})")
        else:
            text = self.expect(f"{_QUOTED_SCALAR}|{_PLAIN_START}{scalar_pattern}")[0]
            if text in ("~", "null", "Null", "NULL"):
                raise node.new_error("missing value: set one or remove the line")
            node.value = _unquote(text)
        return node


def _unquote(text: str) -> str:
    if text[0] == '"':
        text = re.sub(r"(\\\\)|\\\n[ \t]*", r"\1", text)
    text = re.sub(r"[ \t]*\n[ \t]*", " ", text)
    if text[0] == "'":
        return text[1:-1].replace("''", "'")
    if text[0] == '"':
        text = re.sub(r"(\\\\)|\\([ /])", r"\1\2", text)  # Python lacks these escapes
        return text[1:-1].encode("ascii", "backslashreplace").decode("unicode_escape")
    return text
