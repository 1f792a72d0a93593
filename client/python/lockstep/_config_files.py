"""Reads client configuration files. Mirrors the Go package internal/clientconfig."""

import os
import re
from typing import NamedTuple

from ._errors import ConfigError
from ._yaml import YamlNode, parse_yaml

SYSTEM_CONFIG_PATH = "/etc/lockstep/client.yaml"
_MAX_FILE_SIZE = 1 << 20


class ClusterConfig(NamedTuple):
    name: str
    endpoints: list[str]
    certificates: list[str]  # ca, cert, key
    server_name: str
    only_endpoints: str


class ConfigFiles:
    """The clusters defined in the specified file or, by default, in the system and user configuration files."""

    def __init__(self, path: str) -> None:
        self.paths: list[str] = []
        self.clusters: dict[str, ClusterConfig] = {}
        self._default_cluster: YamlNode | None = None
        if not path:
            self._load_default_files()
        elif path != os.devnull:
            self._load_file(path)

    def _load_default_files(self) -> None:
        directory = os.environ.get("XDG_CONFIG_HOME", "")
        if not os.path.isabs(directory):
            home = os.environ.get("USERPROFILE" if os.name == "nt" else "HOME", "")
            directory = home and os.path.join(home, ".config")
        user = os.path.join(directory, "lockstep", "client.yaml")
        has_own = directory and os.path.exists(user)
        try:
            self._load_file(SYSTEM_CONFIG_PATH)
        except FileNotFoundError:
            pass
        except PermissionError:
            if not has_own:
                raise
        if has_own:
            self._load_file(user)

    def _load_file(self, file: str) -> None:
        root = parse_yaml(file, read_config_file(file))
        if root.value is None:
            raise root.new_error("the file defines no clusters: add one with `lockstep config add`, or remove the file")
        options = _parse_mapping(root, "default", "clusters")
        self.paths.append(file)
        if "default" in options:
            self._default_cluster = options["default"]
            _parse_scalar(self._default_cluster)
        if "clusters" in options:
            for name, node in _parse_mapping(options["clusters"]).items():
                self.clusters[name] = _parse_cluster(name, node, os.path.dirname(file))

    def select_cluster(self, name: str) -> ClusterConfig:
        """Returns the named cluster, falling back to the default cluster or the only one defined."""
        source, known = " and ".join(self.paths), ", ".join(sorted(self.clusters)) or "none"
        if not name and self._default_cluster:
            source, name = self._default_cluster.location, _parse_scalar(self._default_cluster)
        if not name and len(self.clusters) == 1:
            (name,) = self.clusters
        if not name:
            raise ConfigError(f"{source}: found multiple clusters ({known}): choose one with LOCKSTEP_CLUSTER or `lockstep config use`")
        if name not in self.clusters:
            raise ConfigError(f'{source}: unknown cluster "{name}"; configured clusters: {known}')
        return self.clusters[name]


def read_file(name: str) -> bytes:
    with open(name, "rb") as file:
        data = file.read(_MAX_FILE_SIZE + 1)
    if len(data) > _MAX_FILE_SIZE:
        raise ConfigError(f"{name} is larger than 1 MiB: is it a configuration file?")
    return data


def read_config_file(name: str) -> str:
    try:
        return read_file(name).decode("utf-8-sig")
    except UnicodeDecodeError:
        raise ConfigError(f"{name} is not valid UTF-8: save it with that encoding") from None


def is_pem(value: str) -> bool:
    return "-----BEGIN" in value


def is_server_name(name: str) -> bool:
    return bool(re.fullmatch(r"([\w-]+(\.[\w-]+)*)?", name, re.ASCII))


def split_address(address: str, source: str = "endpoints") -> tuple[str, int]:
    if "@" in address:  # it may have a password
        raise ConfigError(f"{source}: addresses must not contain credentials: use host:port, such as 10.0.0.1:7411")
    match = re.fullmatch(r"(?:\[([^\[\]]*)\]|([^:\[\]]*)):([0-9]{1,5})", address)
    if not match or not 0 < int(match[3]) < 65536:
        raise ConfigError(f'{source}: "{address}" is not a valid address: use host:port, such as 10.0.0.1:7411')
    return match[1] or match[2] or "localhost", int(match[3])


def _parse_cluster(name: str, node: YamlNode, directory: str) -> ClusterConfig:
    required = ("endpoints", "ca", "cert", "key")
    options = _parse_mapping(node, *required, "transport", "server-name", "only-endpoints")
    for option in required:
        if option not in options:
            raise node.new_error(f"{option} is missing")
    if "transport" in options and _parse_scalar(options["transport"]) not in ("auto", "quic", "tcp"):
        raise options["transport"].new_error("must be auto, quic or tcp")
    items = options["endpoints"].value
    if not isinstance(items, list) or not items:
        raise options["endpoints"].new_error("expected a list of addresses, such as [10.0.0.1:7411, 10.0.0.2:7411]")
    for item in items:
        split_address(_parse_scalar(item), item.location)
    for option in required[1:]:
        if is_pem(_parse_scalar(options[option])):
            raise options[option].new_error("expected a file path, not PEM text")
        if _parse_scalar(options[option]).startswith("~"):
            raise options[option].new_error("~ is not expanded: use an absolute path, or one relative to this file")
    files = [os.path.join(directory, _parse_scalar(options[option])) for option in required[1:]]
    server_name = _parse_scalar(options["server-name"]) if "server-name" in options else ""
    only_endpoints = _parse_scalar(options["only-endpoints"]).lower() if "only-endpoints" in options else ""
    if not is_server_name(server_name):
        raise options["server-name"].new_error("expected a DNS name, such as locks.example.com")
    if only_endpoints not in ("", "true", "false"):
        raise options["only-endpoints"].new_error("must be true or false")
    return ClusterConfig(name, [_parse_scalar(item) for item in items], files, server_name, only_endpoints)


def _parse_mapping(node: YamlNode, *known: str) -> dict[str, YamlNode]:
    if not isinstance(node.value, dict):
        raise node.new_error("expected a mapping with one `name: value` per line")
    for name, option in node.value.items():
        if known and name not in known:
            raise option.new_error(f"{name}: unknown option; valid options: {', '.join(known)}")
    return node.value


def _parse_scalar(node: YamlNode) -> str:
    if not isinstance(node.value, str) or not node.value:
        raise node.new_error("expected a single value")
    return node.value
