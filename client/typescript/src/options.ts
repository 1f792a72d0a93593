// Runtime argument validation. Errors never include argument values, which may be secret.

import { types } from "node:util";
import type { Mode, Terms } from "./protocol.js";
import type { ClientOptions, LockOptions } from "./types.js";

export const DAY_MS = 86_400_000;
export const DECADE_MS = 3650 * DAY_MS;
export const DEFAULT_TTL_MS = 30_000;
const MAX_VALUE = 4096;

type Check = (value: unknown, name: string) => void;

function must(be: string, test: (value: any) => boolean): Check {
  return (value, name) => {
    if (!test(value)) throw new TypeError(`${name} must be ${be}`);
  };
}

export function ms(least: number, most: number): Check {
  return (value, name) => {
    if (typeof value !== "number") throw new TypeError(`${name} must be a number of milliseconds`);
    if (!(least <= value && value <= most)) throw new RangeError(`${name} is ${value}: must be between ${least} and ${most} milliseconds`);
  };
}

/** Rejects lone surrogates locally, because a single one would fail the request that all watches share. */
export const text = must("a string of valid Unicode", (value) => typeof value === "string" && !/\p{Surrogate}/u.test(value));
export const flag = must("true or false", (value) => typeof value === "boolean");
export const date = must("a Date", types.isDate);
export const version = must("a bigint", (value) => typeof value === "bigint" || Number.isSafeInteger(value));
const bytes = must("a string or a Uint8Array", (value) => typeof value === "string" || ArrayBuffer.isView(value));
const integer = must("an integer", Number.isSafeInteger);

export const LOCK: Record<keyof LockOptions, Check> = {
  waitMs: (value, name) => value === Infinity || ms(0, 30 * DAY_MS)(value, name),
  holdMs: ms(100, 30 * DAY_MS),
  marginMs: ms(0, DAY_MS / 2),
  shared: flag,
  permits: integer,
  totalPermits: integer,
  value: bytes,
  link: text,
  reentrant: flag,
  within: must("a grant", (value) => typeof value?.check === "function"),
  signal: must("an AbortSignal", (value) => typeof value?.aborted === "boolean"),
};

export const CLIENT: Record<keyof ClientOptions, Check> = {
  endpoints: must("an array of strings", (value) => Array.isArray(value) && value.every((one) => typeof one === "string")),
  cluster: text,
  ca: bytes,
  cert: bytes,
  key: bytes,
  password: text,
  serverName: text,
  onlyEndpoints: flag,
  data: text,
  config: text,
  label: text,
  ttlMs: ms(3000, DAY_MS),
  holdMs: LOCK.holdMs,
  timeoutMs: ms(1, Infinity),
  circuitBreaker: flag,
  logger: must("an object with debug, info and warn", (value) => ["debug", "info", "warn"].every((level) => value?.[level])),
};

/** Maps option names from other lock libraries to their equivalents. */
const HINTS: Record<string, string> = { timeout: "waitMs", ifAvailable: "tryLock", mode: "shared", duration: "holdMs" };

export function checkOptions<T extends object>(options: T, known: Record<string, Check>): T {
  const names = () => Object.keys(known).join(", ");
  if (Object.prototype.toString.call(options) !== "[object Object]") throw new TypeError(`expected an options object (${names()})`);
  for (const [name, value] of Object.entries(options)) {
    if (!Object.hasOwn(known, name)) {
      const hint = `${name}Ms` in known ? `${name}Ms` : HINTS[name];
      throw new TypeError(`unknown option ${name}${hint ? `: use ${hint}` : ""}; valid options: ${names()}`);
    }
    if (value !== undefined) known[name]!(value, name);
  }
  return options;
}

/** Splits the arguments `[options], [callback]`. */
export function optionsAndWork<T extends object, W>(args: unknown[], known: Record<string, Check>): [T, W | undefined] {
  const work = typeof args.at(-1) === "function" ? args.at(-1) : undefined;
  if (args.length > (work ? 2 : 1)) throw new TypeError("invalid arguments: expected (path, [options], [callback])");
  if (/GeneratorFunction/.test(Object.prototype.toString.call(work))) throw new TypeError("the callback must not be a generator");
  return [checkOptions((args[0] === work || args[0] === undefined ? {} : args[0]) as T, known), work as W];
}

function checkPaths(paths: string | readonly string[]): string[] {
  const all = [...new Set([paths].flat())];
  for (const path of all.length ? all : [undefined]) text(path, "a path");
  return all;
}

export function base64(value: string | Uint8Array): string {
  bytes(value, "a value");
  const data = Buffer.from(value);
  if (data.length > MAX_VALUE) throw new RangeError(`value is ${data.length} bytes: must be at most ${MAX_VALUE}`);
  return data.toString("base64");
}

export function termsOf(paths: string | readonly string[], options: LockOptions, defaults: ClientOptions): Terms {
  const { waitMs = Infinity, holdMs = defaults.holdMs, shared, permits = 1, totalPermits = 0, reentrant } = options;
  if ((shared && totalPermits) || permits < 1 || permits > (totalPermits || 1)) {
    throw new RangeError("a semaphore requires `totalPermits`, with `permits` between 1 and `totalPermits`, and cannot be shared");
  }
  const value = base64(options.value ?? "");
  if (value && (shared || totalPermits)) throw new RangeError("only an exclusive lock can have a value");
  const shortestMs = Math.min(defaults.ttlMs ?? DEFAULT_TTL_MS, holdMs ?? Infinity);
  const { marginMs = shortestMs / 6 } = options;
  ms(0, shortestMs / 2)(marginMs, "marginMs");
  const mode: Mode = totalPermits ? { mode: "MODE_PERMIT", permits, totalPermits } : { mode: shared ? "MODE_SHARED" : "MODE_EXCLUSIVE" };
  return { paths: checkPaths(paths), mode, waitMs, holdMs, marginMs, minMarginMs: options.marginMs, value, reentrant, link: options.link };
}
