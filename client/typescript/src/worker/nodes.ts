// The known nodes of a cluster, with their sockets and their health.

import { isIP } from "node:net";
import type { SecureContext } from "node:tls";
import { now } from "../clock.js";
import { ConfigError } from "../errors.js";
import type { Welcome } from "../messages.js";
import type { Config } from "../types.js";
import { Endpoint } from "./dns.js";
import { reasonOf } from "./frames.js";
import { RequestSocket, type SocketMonitor } from "./request-socket.js";
import { type SocketTarget, UpgradeError } from "./socket.js";
import { newCertificateLoader } from "./tls.js";

const REQUEST_TIMEOUT_MS = 3000;
const MIN_RENEWAL_DIAL_INTERVAL_MS = 200;

/** The last one renews adopted leases. A node may reject those, which must not pause the heartbeats. */
type SocketPurpose = "requests" | "heartbeats" | "renewals";

export interface NodeListener extends SocketMonitor {
  /** Throws if the node must not be used. */
  acceptWelcome(node: Node, welcome: Welcome): void;
  /** Called after each DNS lookup, with the nodes that it found for the first time. */
  onResolved(added: Node[]): void;
}

/** One IP address and port. Behind a load balancer, its sockets may reach different nodes. */
export class Node implements SocketTarget {
  failure?: Error;
  isProbing = false;
  probedAt = -Infinity;
  respondedAt = -Infinity;
  isPinging = false;
  pingedAt = -Infinity;
  /** Set from a missed ping until a later one succeeds. */
  bypassedAt?: number;
  /** The last term in which the node reported being leader, or 0. */
  leaderTerm = 0;
  /** The sockets are separate because a node pauses a stream that is over its quota. */
  readonly sockets: Partial<Record<SocketPurpose, RequestSocket> & { watches: { close(): void } }> = {};
  #renewalDialedAt = -Infinity;

  constructor(
    readonly host: string,
    readonly port: number,
    readonly config: Config,
    readonly loadTLSContext: () => SecureContext,
    readonly listener: NodeListener,
  ) {}

  get address(): string {
    return isIP(this.host) === 6 ? `[${this.host}]:${this.port}` : `${this.host}:${this.port}`;
  }

  /** A node that is over its quota is not down. */
  get isDown(): boolean {
    return !!this.failure && reasonOf(this.failure) !== "busy";
  }

  /** Returns a socket that is open or connecting. */
  openSocket(purpose: SocketPurpose = "requests", timeoutMs = REQUEST_TIMEOUT_MS): RequestSocket {
    const socket = this.sockets[purpose];
    if (socket && !socket.error) return socket;
    return (this.sockets[purpose] = new RequestSocket(this, timeoutMs, this.listener));
  }

  /** While the node is down, it returns a recently failed socket, so that the retries of all leases share one dial. */
  renewalSocket(): RequestSocket {
    const socket = this.sockets.renewals;
    if (socket && !socket.welcome && this.failure && now() - this.#renewalDialedAt < MIN_RENEWAL_DIAL_INTERVAL_MS) return socket;
    if (!socket || socket.error) this.#renewalDialedAt = now();
    return this.openSocket("renewals");
  }

  closeSockets(): void {
    for (const socket of Object.values(this.sockets)) socket.close();
  }

  acceptWelcome(welcome: Welcome): void {
    this.listener.acceptWelcome(this, welcome);
  }
}

/** Has a node for each IP address of each endpoint. */
export class NodeList {
  /** In the order of their endpoints. */
  all: Node[] = [];
  readonly #loadTLSContext: () => SecureContext;
  #endpoints: Endpoint[] = [];

  constructor(
    readonly config: Config,
    readonly listener: NodeListener,
  ) {
    this.#loadTLSContext = newCertificateLoader(config);
    this.setAddresses(config.endpoints);
  }

  get addresses(): string[] {
    return this.#endpoints.map(({ address }) => address);
  }

  /** Reports whether a probe or a first DNS lookup is in progress. */
  get isConnecting(): boolean {
    return this.all.some((node) => node.isProbing) || this.#endpoints.some(({ isResolving, hosts }) => isResolving && !hosts.length);
  }

  setAddresses(addresses: readonly string[]): void {
    const create = (address: string) => new Endpoint(address, () => this.listener.onResolved(this.#updateNodes()));
    this.#endpoints = [...new Set(addresses)].map((address) => this.#findEndpoint(address) ?? create(address));
    this.#updateNodes();
  }

  /** Looks up DNS names in the background. */
  resolveNames(maxAgeMs: number): void {
    for (const endpoint of this.#endpoints) void endpoint.refresh(maxAgeMs);
  }

  nodesAt(address: string | undefined): Node[] {
    const endpoint = this.#findEndpoint(address);
    return this.all.filter(({ host, port }) => port === endpoint?.port && endpoint.hosts.includes(host));
  }

  describeFailures(): string {
    const describe = (where: string, error?: NodeJS.ErrnoException) => (error ? [`${where}: ${error.message.trim() || error.code}`] : []);
    const failures = this.#endpoints.flatMap(({ address, hosts, failure }) => {
      if (!hosts.length) return describe(address, failure);
      return this.nodesAt(address).flatMap((node) => describe(hosts.length > 1 ? `${address} (${node.host})` : address, node.failure));
    });
    return failures.join("; ");
  }

  /** Returns an error if every endpoint has failed in a way that a retry cannot fix. */
  findConfigError(hasConnected: boolean): ConfigError | undefined {
    // A client that has used the cluster may hold locks, so it waits for a rollback or a proxy change to be undone.
    const isPermanent = ({ failure }: Node) => (failure instanceof UpgradeError ? !hasConnected : isConfigMismatch(failure));
    const isMisconfigured = (address: string) => {
      const nodes = this.nodesAt(address);
      // A name such as localhost also has an address of an IP version that the nodes may not listen on.
      const byVersion = Map.groupBy(nodes, ({ host }) => isIP(host));
      return nodes.every(({ failure }) => failure) && byVersion.values().some((group) => group.every(isPermanent));
    };
    if (!this.addresses.every(isMisconfigured)) return undefined;
    const needsUpgrade = this.all.some(({ failure }) => failure instanceof UpgradeError);
    const summary = needsUpgrade ? "cannot open a WebSocket" : "check the endpoints and the certificates";
    return new ConfigError(`${summary}: ${this.describeFailures()}`);
  }

  #findEndpoint(address: string | undefined): Endpoint | undefined {
    return this.#endpoints.find((endpoint) => endpoint.address === address);
  }

  /** Returns the new nodes. The sockets of a removed node close once they are unused. */
  #updateNodes(): Node[] {
    const known = this.all;
    this.all = [];
    for (const { hosts, port } of this.#endpoints) {
      for (const host of hosts) {
        const isSame = (node: Node) => node.host === host && node.port === port;
        if (this.all.some(isSame)) continue;
        this.all.push(known.find(isSame) ?? new Node(host, port, this.config, this.#loadTLSContext, this.listener));
      }
    }
    return this.all.filter((node) => !known.includes(node));
  }
}

const isConfigMismatch = (error?: NodeJS.ErrnoException) => error instanceof ConfigError || /CERT|ALERT|SIGNATURE/.test(error?.code ?? "");
