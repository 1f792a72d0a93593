"""Resolves the cluster and credentials to use. Mirrors the Go package internal/clientconfig."""

import os
import re
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, field

from ._config_files import ClusterConfig, ConfigFiles, is_pem, is_server_name, read_config_file, split_address
from ._errors import ConfigError
from ._pem import read_certificates


@dataclass(frozen=True)
class Config:
    """Connection settings. `ca`, `cert` and `key` are PEM paths or text. If `cluster` is set, nodes must report that name."""

    endpoints: Sequence[str]
    cluster: str
    ca: str = field(repr=False)
    cert: str = field(repr=False)
    key: str = field(repr=False)
    password: str = field(repr=False)
    server_name: str
    only_endpoints: bool
    others: Sequence[ClusterConfig] = field(default=(), repr=False)
    """Other configured clusters with the same CA, which may belong to the same federation."""


def _normalize_pem_or_path(value: str) -> str:
    if is_pem(value):
        return value.replace("\\n", "\n")  # many platforms escape newlines in environment variables
    if re.search("[A-Za-z0-9+/]{64}", value) and "." not in value and not os.path.exists(value):  # perhaps a key in base64
        raise ConfigError("invalid certificate or key: expected a path or PEM text starting with -----BEGIN")
    return os.path.abspath(value)


def _pem_blocks(ca: str) -> set[str]:
    with suppress(OSError, ValueError, ConfigError):
        return set(read_certificates(ca))
    return set()


def _lockstep_env(name: str) -> str:
    return os.environ.get("LOCKSTEP_" + name, "")


class ConfigResolver:
    """Fills in unset options from the first source that provides a value."""

    def __init__(self, explicit: Config, data: str, file: str) -> None:
        self._explicit, self._data_dir, self._config_file = explicit, data, file
        self._cluster_name = explicit.cluster
        self._password = (explicit.password or ("" if explicit.cert else _lockstep_env("PASSWORD"))).strip()
        self._server_name = explicit.server_name or _lockstep_env("SERVER_NAME")
        self._only_endpoints = "true" if explicit.only_endpoints else _lockstep_env("ONLY_ENDPOINTS")
        self._endpoints: list[str] = []
        self._endpoints_source = ""
        self._certificates: list[str] = []

    def resolve(self) -> Config:
        if not re.fullmatch("[!-~]*", self._password):
            raise ConfigError("the password contains spaces or invalid characters: use it exactly as `lockstep passwords` printed it")
        sources = [self._load_options, self._load_named_cluster, self._load_env, self._load_files, self._load_dev_cluster]
        if self._config_file:
            sources.insert(2, self._load_files)
        try:
            for source in sources:
                if not (self._endpoints and self._certificates):
                    source()
        except OSError as error:
            raise ConfigError(f"cannot read the configuration: {error}") from None
        for address in self._endpoints:
            split_address(address, self._endpoints_source)
        if not is_server_name(self._server_name):
            raise ConfigError("invalid server name: expected a DNS name, such as locks.example.com")
        if self._only_endpoints not in ("", "true", "false"):
            raise ConfigError("LOCKSTEP_ONLY_ENDPOINTS must be true or false")
        ca, cert, key = map(_normalize_pem_or_path, self._certificates)
        if self._password:
            cert = key = ""
        only = self._only_endpoints == "true"
        others = self._clusters_sharing_ca(ca)
        return Config(tuple(self._endpoints), self._cluster_name, ca, cert, key, self._password, self._server_name, only, others)

    def _clusters_sharing_ca(self, ca: str) -> tuple[ClusterConfig, ...]:
        with suppress(OSError, ConfigError):
            clusters = ConfigFiles(self._config_file or _lockstep_env("CONFIG")).clusters.values()
            return tuple(
                other for other in clusters if other.name != self._cluster_name and _pem_blocks(ca) & _pem_blocks(other.certificates[0])
            )
        return ()

    def _load_options(self) -> None:
        self._apply_endpoints(self._explicit.endpoints, "endpoints")
        self._apply_certificates(self._explicit.ca, self._explicit.cert, self._explicit.key)
        self._apply_data_dir(self._data_dir)

    def _load_named_cluster(self) -> None:
        if self._cluster_name and (cluster := ConfigFiles(self._config_file or _lockstep_env("CONFIG")).clusters.get(self._cluster_name)):
            self._apply_cluster(cluster)

    def _load_env(self) -> None:
        self._cluster_name = self._cluster_name or _lockstep_env("CLUSTER")
        self._apply_endpoints(_lockstep_env("ENDPOINTS"), "LOCKSTEP_ENDPOINTS")
        self._apply_certificates(_lockstep_env("CA"), _lockstep_env("CERT"), _lockstep_env("KEY"))
        self._apply_data_dir(_lockstep_env("DATA"))

    def _load_files(self) -> None:
        self._cluster_name = self._cluster_name or _lockstep_env("CLUSTER")
        files = ConfigFiles(self._config_file or _lockstep_env("CONFIG"))
        if files.paths:
            self._apply_cluster(files.select_cluster(self._cluster_name))

    def _load_dev_cluster(self) -> None:
        if self._endpoints and not os.path.exists("data/client/ca.pem"):
            raise ConfigError("no certificates: set LOCKSTEP_CA with LOCKSTEP_CERT and LOCKSTEP_KEY, or with LOCKSTEP_PASSWORD")
        self._apply_data_dir("data")

    def _apply_cluster(self, cluster: ClusterConfig) -> None:
        self._cluster_name = self._cluster_name or cluster.name
        self._server_name = self._server_name or cluster.server_name
        self._only_endpoints = self._only_endpoints or cluster.only_endpoints
        self._endpoints = self._endpoints or cluster.endpoints
        self._certificates = self._certificates or cluster.certificates

    def _apply_endpoints(self, addresses: Sequence[str], source: str) -> None:
        if not self._endpoints:
            listed = re.split("[,\n]", addresses) if isinstance(addresses, str) else addresses
            self._endpoints = [address.strip() for address in listed if address.strip()]
            self._endpoints_source = source

    def _apply_certificates(self, *given: str) -> None:
        if self._certificates or not any(given):
            return
        for file, name in zip(given, ("CA", "CERT", "KEY")):
            self._certificates.append(file or _lockstep_env(name))
            if not self._certificates[-1] and (name == "CA" or not self._password):
                raise ConfigError(f"specify all three files (ca, cert, key), or ca and a password: LOCKSTEP_{name} is not set")

    def _apply_data_dir(self, data: str) -> None:
        if not data:
            return
        file, *certificates = (os.path.join(data, "client", name) for name in ("endpoints", "ca.pem", "client.pem", "client-key.pem"))
        self._certificates = self._certificates or certificates
        if self._endpoints:
            return
        try:
            self._apply_endpoints(read_config_file(file), file)
        except FileNotFoundError:
            raise ConfigError(
                f"no cluster configured ({file} not found): add one with `lockstep config add`, "
                "or start one with `lockstepd dev` and pass its data directory (LOCKSTEP_DATA)"
            ) from None
        if not self._endpoints:
            raise ConfigError(f"{file} lists no endpoints")
