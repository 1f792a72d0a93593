// OpenTelemetry metrics, through the global meter provider. See docs/clients/metrics.md.

import type { Counter, Histogram, MeterProvider, ObservableResult } from "@opentelemetry/api";
import { openChannels } from "./channel.js";
import { now } from "./clock.js";
import { DeadlockError, DeniedError, ExhaustedError, LockstepError, NotAcquiredError, UnavailableError } from "./errors.js";
import type { HeldLocksObserver } from "./held-locks.js";
import { otelGlobals } from "./trace.js";

const BUCKET_SECONDS = [0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30, 60, 300, 1800, 3600];
const MAX_NAMESPACES = 50;
const MAX_PATH_BYTES = 512;

const isValidPath = (path: string) => Buffer.byteLength(path) <= MAX_PATH_BYTES && /^(\/(?!\.\.?(\/|$))[^/\p{Cc}]+){1,32}$/u.test(path);

interface Instruments {
  wait: Histogram;
  hold: Histogram;
  failures: Counter;
  losses: Counter;
}

const instrumentsByProvider = new WeakMap<MeterProvider, Instruments | undefined>();

/** A failing provider must not block a grant, a loss notification or a release. */
function ignoreErrors<T>(callProvider: () => T): T | undefined {
  try {
    return callProvider();
  } catch {
    return undefined;
  }
}

/** Returns the instruments of the global provider, if there is one. The application may set it at any time. */
export function registerInstruments(): Instruments | undefined {
  const provider = otelGlobals()?.metrics;
  if (!provider) return undefined;
  if (!instrumentsByProvider.has(provider)) instrumentsByProvider.set(provider, ignoreErrors(() => createInstruments(provider)));
  return instrumentsByProvider.get(provider);
}

function createInstruments(provider: MeterProvider): Instruments {
  const meter = provider.getMeter("lockstep-client");
  const histogram = (name: string, description: string) =>
    meter.createHistogram(name, { description, unit: "s", advice: { explicitBucketBoundaries: BUCKET_SECONDS } });
  const counter = (name: string, unit: string, description: string) =>
    meter.createCounter(name, { description, unit });
  const description = "The number of open clients in each connection state";
  meter.createObservableUpDownCounter("lockstep.client.connection.state", { description, unit: "{client}" }).addCallback(observeStates);
  return {
    wait: histogram("lockstep.client.wait.duration", "The time until a lock call is granted or fails"),
    hold: histogram("lockstep.client.hold.duration", "The time from a grant until the application releases it"),
    failures: counter("lockstep.client.acquire.failures", "{call}", "Lock calls that failed"),
    losses: counter("lockstep.client.losses", "{grant}", "Grants that were lost or revoked before their release"),
  };
}

/** A client has no channel until it is used, so collecting never connects the default client of a program that ignores it. */
function observeStates(result: ObservableResult): void {
  const states = [...openChannels].map((channel) => channel.readConnectionState());
  for (const state of ["connecting", "connected", "disconnected"]) {
    result.observe(states.filter((other) => other === state).length, { "lockstep.state": state });
  }
}

/** Measures one lock call, from its request to its release. */
export class CallMetrics implements HeldLocksObserver {
  readonly #startedAt = now();
  #grantedAt = 0;

  /** `namespaces` holds those that the client has reported so far. */
  constructor(
    readonly instruments: Instruments,
    readonly namespaces: Set<string>,
    readonly path: string,
  ) {}

  onGrant(): void {
    this.#grantedAt = now();
    this.#recordWait("acquired", this.#attributes());
  }

  onFailure(error: unknown, signal?: AbortSignal): void {
    // The call may have failed before the server validated its path.
    const attributes = this.#attributes((error instanceof LockstepError && error.reason === "invalid") || !isValidPath(this.path));
    this.#recordWait("failed", attributes);
    ignoreErrors(() => this.instruments.failures.add(1, { ...attributes, "lockstep.reason": classifyFailure(error, signal) }));
  }

  onLoss(): void {
    ignoreErrors(() => this.instruments.losses.add(1, this.#attributes()));
  }

  onRelease(): void {
    ignoreErrors(() => this.instruments.hold.record((now() - this.#grantedAt) / 1000, this.#attributes()));
  }

  #recordWait(outcome: string, attributes: object): void {
    ignoreErrors(() => this.instruments.wait.record((now() - this.#startedAt) / 1000, { ...attributes, "lockstep.outcome": outcome }));
  }

  #attributes(isInvalid = false): { "lockstep.namespace": string } {
    const namespace = isInvalid ? undefined : /^\/[^/]+/.exec(this.path)?.[0];
    if (namespace && this.namespaces.size < MAX_NAMESPACES) this.namespaces.add(namespace);
    return { "lockstep.namespace": namespace && this.namespaces.has(namespace) ? namespace : "other" };
  }
}

function classifyFailure(error: unknown, signal?: AbortSignal): string {
  if (signal?.aborted && error === signal.reason) return signal.reason?.name === "TimeoutError" ? "timed_out" : "canceled";
  if (error instanceof DeadlockError) return "deadlock";
  if (error instanceof NotAcquiredError && error.reason === "held") return "held";
  if (error instanceof NotAcquiredError && ["timed_out", "moving"].includes(error.reason)) return "timed_out";
  if (error instanceof UnavailableError) return "unavailable";
  if (error instanceof DeniedError) return "denied";
  return error instanceof ExhaustedError ? "exhausted" : "other";
}
