// Reads client configuration files. Mirrors the Go package internal/clientconfig.

import { existsSync } from "node:fs";
import { devNull } from "node:os";
import { dirname, isAbsolute, join, resolve } from "node:path";
import { isMap, isNode, isScalar, isSeq, LineCounter, parseDocument } from "yaml";
import { splitAddress } from "./address.js";
import { ConfigError } from "./errors.js";
import { readConfigFile } from "./files.js";
import { isPEM } from "./protocol.js";

const SYSTEM_CONFIG_PATH = "/etc/lockstep/client.yaml";

export const DNS_NAME = /^([\w-]+(\.[\w-]+)*)?$/;

export interface ClusterConfig {
  name: string;
  endpoints: string[];
  /** ca, cert, key. */
  certificates: string[];
  serverName: string;
  onlyEndpoints: string;
}

/** The clusters defined in the specified file or, by default, in the system and user configuration files. */
export class ConfigFiles {
  readonly paths: string[] = [];
  readonly clusters = new Map<string, ClusterConfig>();
  #defaultCluster?: { name: string; location: string };

  constructor(chosen: string) {
    if (!chosen) this.#loadDefaultFiles();
    else if (chosen !== devNull) this.#loadFile(chosen);
  }

  #loadDefaultFiles(): void {
    const home = process.env[process.platform === "win32" ? "USERPROFILE" : "HOME"];
    const xdg = process.env.XDG_CONFIG_HOME ?? "";
    const directory = isAbsolute(xdg) ? xdg : home && join(home, ".config");
    const user = directory ? join(directory, "lockstep", "client.yaml") : "";
    try {
      this.#loadFile(SYSTEM_CONFIG_PATH);
    } catch (error) {
      const { code } = error as NodeJS.ErrnoException;
      if (code !== "ENOENT" && !(code === "EACCES" && existsSync(user))) throw error;
    }
    if (existsSync(user)) this.#loadFile(user);
  }

  #loadFile(file: string): void {
    const lineCounter = new LineCounter();
    const locationOf = (offset: number) => `${file}:${lineCounter.linePos(offset).line}`;
    const text = readConfigFile(file).replace(/\r\n?/g, "\n"); // YAML treats a lone CR as a line break, but the library does not
    const { contents, errors } = parseDocument(text, { lineCounter, prettyErrors: false, stringKeys: true });
    if (errors[0]) throw new ConfigError(`${locationOf(errors[0].pos[0])}: ${errors[0].message}`);
    const root = new YamlNode(contents, file, locationOf);
    const options = contents ? root.asMapping("default", "clusters") : undefined;
    const [chosen, clusters] = [options?.get("default"), options?.get("clusters")?.asMapping()];
    if (!chosen && !clusters?.size) root.fail("the file defines no clusters: add one with `lockstep config add`, or remove the file");
    this.paths.push(file);
    if (chosen) this.#defaultCluster = { name: chosen.asScalar(), location: chosen.location };
    clusters?.forEach((entry, name) => this.clusters.set(name, parseCluster(name, entry, dirname(file))));
  }

  /** Returns the named cluster, falling back to the default cluster or the only one defined. */
  selectCluster(requested: string): ClusterConfig {
    const names = [...this.clusters.keys()].sort();
    const known = names.join(", ") || "none";
    const { name, location } = (!requested && this.#defaultCluster) || {
      name: requested || (names.length === 1 && names[0]),
      location: this.paths.join(" and "),
    };
    if (!name) {
      throw new ConfigError(`${location}: found multiple clusters (${known}): choose one with LOCKSTEP_CLUSTER or \`lockstep config use\``);
    }
    const found = this.clusters.get(name);
    if (!found) throw new ConfigError(`${location}: unknown cluster "${name}"; configured clusters: ${known}`);
    return found;
  }
}

function parsePath(node: YamlNode, directory: string): string {
  const path = node.asScalar();
  if (isPEM(path)) node.fail("expected a file path, not PEM text");
  if (path.startsWith("~")) node.fail("~ is not expanded: use an absolute path, or one relative to this file");
  return resolve(directory, path);
}

function parseCluster(name: string, entry: YamlNode, directory: string): ClusterConfig {
  const options = entry.asMapping("endpoints", "ca", "cert", "key", "transport", "server-name", "only-endpoints");
  const required = (option: string) => options.get(option) ?? entry.fail(`${option} is missing`);
  const transport = options.get("transport");
  if (transport && !["auto", "quic", "tcp"].includes(transport.asScalar())) transport.fail("must be auto, quic or tcp");
  const certificates = ["ca", "cert", "key"].map((option) => parsePath(required(option), directory));
  const serverName = options.get("server-name")?.asScalar() ?? "";
  const onlyEndpoints = options.get("only-endpoints")?.asScalar().toLowerCase() ?? "";
  if (!DNS_NAME.test(serverName)) required("server-name").fail("expected a DNS name, such as locks.example.com");
  if (!["", "true", "false"].includes(onlyEndpoints)) required("only-endpoints").fail("must be true or false");
  return { name, endpoints: required("endpoints").asAddresses(), certificates, serverName, onlyEndpoints };
}

/** A value and its source location (FILE:LINE). */
class YamlNode {
  constructor(
    readonly node: unknown,
    readonly location: string,
    readonly locationOf: (offset: number) => string,
  ) {
    const isBlock = isScalar(node) && node.type?.startsWith("BLOCK");
    if (isBlock || (isNode(node) && (node.anchor || node.tag))) this.fail("anchors, tags and block scalars are not supported");
  }

  fail(detail: string): never {
    throw new ConfigError(`${this.location}: ${detail}`);
  }

  #child(node: unknown, start = node): YamlNode {
    return new YamlNode(node, isNode(start) && start.range ? this.locationOf(start.range[0]) : this.location, this.locationOf);
  }

  asScalar(): string {
    return (isScalar(this.node) && this.node.value !== null && this.node.source) || this.fail("expected a single value");
  }

  asMapping(...known: string[]): Map<string, YamlNode> {
    if (!isMap(this.node)) this.fail("expected a mapping with one `name: value` per line");
    const options = new Map(this.node.items.map(({ key, value }) => [this.#child(key).asScalar(), this.#child(value, key)]));
    for (const [name, option] of options) {
      if (known.length && !known.includes(name)) option.fail(`${name}: unknown option; valid options: ${known.join(", ")}`);
    }
    return options;
  }

  asAddresses(): string[] {
    if (!isSeq(this.node) || !this.node.items.length) this.fail("expected a list of addresses, such as [10.0.0.1:7411, 10.0.0.2:7411]");
    const items = this.node.items.map((item) => this.#child(item));
    for (const item of items) splitAddress(item.asScalar(), item.location);
    return items.map((item) => item.asScalar());
  }
}
