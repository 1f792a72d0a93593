// Decides which cluster a client uses, with which credentials, by the rules of internal/locate.

import { existsSync } from "node:fs";
import { join, resolve } from "node:path";
import { ConfigError } from "./errors.js";
import { type Cluster, Files, read, splitAddress } from "./files.js";

/** How to reach a cluster. */
export interface Config {
  /** Addresses of nodes, as host:port. */
  readonly endpoints: readonly string[];
  /** The name that the nodes must confirm, or empty. */
  readonly cluster: string;
  /** The PEM file of the cluster's authority. */
  readonly ca: string;
  /** The PEM file of the client's certificate. */
  readonly cert: string;
  /** The PEM file of its key. */
  readonly key: string;
  /** Replaces cert and key. */
  readonly password: string;
}

/** The options of the command `lockstep`. */
export interface ClientOptions extends Partial<Config> {
  /** The data directory of `lockstepd dev`. */
  data?: string;
  /** A file to read instead of the usual configuration files. */
  config?: string;
  /** A request fails with an UnavailableError if no node serves it for so long. The default is 30,000. */
  timeoutMs?: number;
}

const env = (name: string) => process.env[`LOCKSTEP_${name}`] ?? "";

/** Completes the options of the caller. The first source that has a value counts. */
export function find(asked: ClientOptions): Config {
  try {
    return new Finder(asked).find();
  } catch (error) {
    throw error instanceof ConfigError ? error : new ConfigError(`cannot read the configuration: ${(error as Error).message}`);
  }
}

class Finder {
  name: string;
  password: string;
  endpoints: string[] = [];
  endpointsAt = "";
  certificates?: string[];

  constructor(readonly asked: ClientOptions) {
    this.name = asked.cluster ?? "";
    this.password = (asked.password || (asked.cert ? "" : env("PASSWORD"))).trim();
  }

  find(): Config {
    if (/[^!-~]/.test(this.password)) {
      throw new ConfigError("the password has spaces or unusual characters: use it exactly as `lockstep passwords` printed it");
    }
    const sources = [this.options, this.named, ...(this.asked.config ? [this.files] : []), this.variables, this.files, this.development];
    for (const source of sources) {
      if (!(this.endpoints.length && this.certificates)) source.call(this);
    }
    for (const address of this.endpoints) splitAddress(address, this.endpointsAt);
    const [ca = "", cert = "", key = ""] = (this.certificates ?? []).slice(0, this.password ? 1 : 3).map((file) => resolve(file));
    const config = { endpoints: this.endpoints, cluster: this.name, ca, cert, key, password: this.password };
    return Object.defineProperty(config, "password", { enumerable: false }); // keeps it out of logs
  }

  options(): void {
    this.addresses(this.asked.endpoints ?? [], "endpoints");
    this.three(this.asked.ca, this.asked.cert, this.asked.key);
    this.directory(this.asked.data);
  }

  named(): void {
    const cluster = this.name && new Files(this.asked.config || env("CONFIG")).clusters.get(this.name);
    if (cluster) this.use(cluster);
  }

  variables(): void {
    this.name ||= env("CLUSTER");
    this.addresses(env("ENDPOINTS").split(","), "LOCKSTEP_ENDPOINTS");
    this.three(env("CA"), env("CERT"), env("KEY"));
    this.directory(env("DATA"));
  }

  files(): void {
    this.name ||= env("CLUSTER");
    const files = new Files(this.asked.config || env("CONFIG"));
    if (files.names.length) this.use(files.choose(this.name));
  }

  development(): void {
    if (this.endpoints.length && !existsSync("data/client/ca.pem")) {
      throw new ConfigError("no certificates: set LOCKSTEP_CA with LOCKSTEP_CERT and LOCKSTEP_KEY, or with LOCKSTEP_PASSWORD");
    }
    this.directory("data");
  }

  use(cluster: Cluster): void {
    this.name ||= cluster.name;
    this.addresses(cluster.endpoints, cluster.name);
    this.certificates ??= cluster.certificates;
  }

  addresses(addresses: readonly string[], at: string): void {
    if (this.endpoints.length) return;
    this.endpoints = addresses.map((address) => address.trim()).filter(Boolean);
    this.endpointsAt = at;
  }

  three(...given: (string | undefined)[]): void {
    if (!given.some(Boolean)) return;
    this.certificates ??= (this.password ? ["CA"] : ["CA", "CERT", "KEY"]).map((name, i) => {
      const file = given[i] || env(name);
      if (!file) throw new ConfigError(`specify all three files (ca, cert, key), or ca and a password: LOCKSTEP_${name} is not set`);
      return file;
    });
  }

  directory(data?: string): void {
    if (!data) return;
    this.certificates ??= ["ca.pem", "client.pem", "client-key.pem"].map((name) => join(data, "client", name));
    if (this.endpoints.length) return;
    const file = join(data, "client", "endpoints");
    try {
      this.addresses(read(file).split(/[,\n]/), file);
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== "ENOENT") throw error;
      throw new ConfigError(
        `no cluster is known, and there is no ${file}: list its nodes with \`lockstep config add\`, ` +
          "or start one with `lockstepd dev` and pass its data directory (LOCKSTEP_DATA)",
      );
    }
    if (!this.endpoints.length) throw new ConfigError(`${file} lists no endpoints`);
  }
}
