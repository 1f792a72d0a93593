// Resolves the cluster and credentials to use. Mirrors the Go package internal/clientconfig.

import { existsSync } from "node:fs";
import { join, resolve } from "node:path";
import { splitAddress } from "./address.js";
import { type ClusterConfig, ConfigFiles, DNS_NAME } from "./config-files.js";
import { ConfigError } from "./errors.js";
import { readCertificates, readConfigFile } from "./files.js";
import { isPEM, type WorkerSettings } from "./protocol.js";
import type { ClientOptions, Config } from "./types.js";

const lockstepEnv = (name: string) => process.env[`LOCKSTEP_${name}`] ?? "";

/** Fills in unset options from the first source that provides a value. */
export function resolveConfig(explicit: ClientOptions): Config {
  try {
    return new ConfigResolver(explicit).resolve();
  } catch (error) {
    throw error instanceof ConfigError ? error : new ConfigError(`cannot read the configuration: ${(error as Error).message}`);
  }
}

/** Returns the clusters in the configuration files that share a CA with the client. They are optional, so errors are ignored. */
export function findClustersSharingCA(explicit: ClientOptions, ca: string): WorkerSettings["otherClusters"] {
  const others: WorkerSettings["otherClusters"] = new Map();
  const own = pemBlocks(ca);
  const clusters = ignoreErrors(() => new ConfigFiles(explicit.config || lockstepEnv("CONFIG")).clusters) ?? [];
  for (const [name, { endpoints, serverName, onlyEndpoints, certificates }] of clusters) {
    const sharesCA = pemBlocks(certificates[0]!).some((block) => own.includes(block));
    if (sharesCA) others.set(name, { endpoints, serverName, onlyEndpoints: onlyEndpoints === "true" });
  }
  return others;
}

function pemBlocks(ca: string): string[] {
  return ignoreErrors(() => readCertificates(ca)) ?? [];
}

function ignoreErrors<T>(action: () => T): T | undefined {
  try {
    return action();
  } catch {
    return undefined;
  }
}

function normalizePEMOrPath(value: string): string {
  if (isPEM(value)) return value.replaceAll("\\n", "\n"); // many platforms escape newlines in environment variables
  if (/[A-Za-z0-9+/]{64}/.test(value) && !value.includes(".") && !existsSync(value)) {
    throw new ConfigError("invalid certificate or key: expected a path or PEM text starting with -----BEGIN"); // perhaps a key in base64
  }
  return resolve(value);
}

class ConfigResolver {
  clusterName: string;
  password: string;
  serverName: string;
  onlyEndpoints: string;
  endpoints: string[] = [];
  endpointsSource = "";
  certificates?: string[];

  constructor(readonly explicit: ClientOptions) {
    this.clusterName = explicit.cluster ?? "";
    this.serverName = explicit.serverName || lockstepEnv("SERVER_NAME");
    this.onlyEndpoints = explicit.onlyEndpoints ? "true" : lockstepEnv("ONLY_ENDPOINTS");
    this.password = (explicit.password || (explicit.cert ? "" : lockstepEnv("PASSWORD"))).trim();
  }

  resolve(): Config {
    if (/[^!-~]/.test(this.password)) {
      throw new ConfigError("the password contains spaces or invalid characters: use it exactly as `lockstep passwords` printed it");
    }
    const sources = [
      this.loadOptions,
      this.loadNamedCluster,
      ...(this.explicit.config ? [this.loadFiles] : []),
      this.loadEnv,
      this.loadFiles,
      this.loadDevCluster,
    ];
    for (const source of sources) {
      if (!(this.endpoints.length && this.certificates)) source.call(this);
    }
    for (const address of this.endpoints) splitAddress(address, this.endpointsSource);
    const { endpoints, password, serverName, onlyEndpoints } = this;
    if (!DNS_NAME.test(serverName)) {
      throw new ConfigError("invalid server name: expected a DNS name, such as locks.example.com");
    }
    if (!["", "true", "false"].includes(onlyEndpoints))
      throw new ConfigError("only-endpoints and LOCKSTEP_ONLY_ENDPOINTS must be true or false");
    const [ca = "", cert = "", key = ""] = (this.certificates ?? []).slice(0, password ? 1 : 3).map(normalizePEMOrPath);
    const config = { endpoints, cluster: this.clusterName, ca, cert, key, password, serverName, onlyEndpoints: onlyEndpoints === "true" };
    for (const [name, value] of Object.entries(config)) {
      if (name === "password" || isPEM(String(value))) Object.defineProperty(config, name, { enumerable: false }); // keeps it out of logs
    }
    return config;
  }

  loadOptions(): void {
    this.applyEndpoints(this.explicit.endpoints ?? [], "endpoints");
    this.applyCertificates(
      ...[this.explicit.ca, this.explicit.cert, this.explicit.key].map((given) => given && Buffer.from(given).toString()),
    );
    this.applyDataDir(this.explicit.data);
  }

  loadNamedCluster(): void {
    const cluster = this.clusterName && new ConfigFiles(this.explicit.config || lockstepEnv("CONFIG")).clusters.get(this.clusterName);
    if (cluster) this.applyCluster(cluster);
  }

  loadEnv(): void {
    this.clusterName ||= lockstepEnv("CLUSTER");
    this.applyEndpoints(lockstepEnv("ENDPOINTS").split(","), "LOCKSTEP_ENDPOINTS");
    this.applyCertificates(lockstepEnv("CA"), lockstepEnv("CERT"), lockstepEnv("KEY"));
    this.applyDataDir(lockstepEnv("DATA"));
  }

  loadFiles(): void {
    this.clusterName ||= lockstepEnv("CLUSTER");
    const files = new ConfigFiles(this.explicit.config || lockstepEnv("CONFIG"));
    if (files.paths.length) this.applyCluster(files.selectCluster(this.clusterName));
  }

  loadDevCluster(): void {
    if (this.endpoints.length && !existsSync("data/client/ca.pem")) {
      throw new ConfigError("no certificates: set LOCKSTEP_CA with LOCKSTEP_CERT and LOCKSTEP_KEY, or with LOCKSTEP_PASSWORD");
    }
    this.applyDataDir("data");
  }

  applyCluster(cluster: ClusterConfig): void {
    this.clusterName ||= cluster.name;
    this.serverName ||= cluster.serverName;
    this.onlyEndpoints ||= cluster.onlyEndpoints;
    this.applyEndpoints(cluster.endpoints, cluster.name);
    this.certificates ??= cluster.certificates;
  }

  applyEndpoints(addresses: readonly string[], source: string): void {
    if (this.endpoints.length) return;
    this.endpoints = addresses.map((address) => address.trim()).filter(Boolean);
    this.endpointsSource = source;
  }

  applyCertificates(...given: (string | undefined)[]): void {
    if (!given.some(Boolean)) return;
    this.certificates ??= (this.password ? ["CA"] : ["CA", "CERT", "KEY"]).map((name, i) => {
      const file = given[i] || lockstepEnv(name);
      if (!file) throw new ConfigError(`specify all three files (ca, cert, key), or ca and a password: LOCKSTEP_${name} is not set`);
      return file;
    });
  }

  applyDataDir(data?: string): void {
    if (!data) return;
    this.certificates ??= ["ca.pem", "client.pem", "client-key.pem"].map((name) => join(data, "client", name));
    if (this.endpoints.length) return;
    const file = join(data, "client", "endpoints");
    try {
      this.applyEndpoints(readConfigFile(file).split(/[,\n]/), file);
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== "ENOENT") throw error;
      throw new ConfigError(
        `no cluster configured (${file} not found): add one with \`lockstep config add\`, ` +
          "or start one with `lockstepd dev` and pass its data directory (LOCKSTEP_DATA)",
      );
    }
    if (!this.endpoints.length) throw new ConfigError(`${file} lists no endpoints`);
  }
}
