// Runtime argument validation. Errors never include argument values, which may be secret.

import { types } from "node:util";
import type { LockMode, LockSpec } from "./protocol.js";
import type { ClientOptions, LockOptions } from "./types.js";

export const DAY_MS = 86_400_000;
export const DECADE_MS = 3650 * DAY_MS;
export const DEFAULT_TTL_MS = 30_000;
const MAX_VALUE_BYTES = 4096;
const MAX_PRIORITY = 1000;
const MAX_LOCK_DELAY_MS = 3_600_000;

type OptionCheck = (value: unknown, name: string) => void;

function newTypeCheck(expected: string, test: (value: any) => boolean): OptionCheck {
  return (value, name) => {
    if (!test(value)) throw new TypeError(`${name} must be ${expected}`);
  };
}

export function msBetween(min: number, max: number): OptionCheck {
  return (value, name) => {
    if (typeof value !== "number") throw new TypeError(`${name} must be a number of milliseconds`);
    if (!(min <= value && value <= max)) throw new RangeError(`${name} is ${value}: must be between ${min} and ${max} milliseconds`);
  };
}

export function integerBetween(min: number, max: number): OptionCheck {
  return (value, name) => {
    if (typeof value !== "number" || !Number.isInteger(value)) throw new TypeError(`${name} must be an integer`);
    if (value < min || value > max) throw new RangeError(`${name} is ${value}: must be between ${min} and ${max}`);
  };
}

/** Rejects lone surrogates, which UTF-8 cannot represent. */
export const text = newTypeCheck("a string of valid Unicode", (value) => typeof value === "string" && !/\p{Surrogate}/u.test(value));
export const flag = newTypeCheck("true or false", (value) => typeof value === "boolean");
export const callback = newTypeCheck("a function", (value) => typeof value === "function");
export const date = newTypeCheck("a Date", types.isDate);
export const version = newTypeCheck("a bigint", (value) => typeof value === "bigint" || Number.isSafeInteger(value));
const bytes = newTypeCheck("a string or a Uint8Array", (value) => typeof value === "string" || ArrayBuffer.isView(value));
const integer = newTypeCheck("an integer", Number.isSafeInteger);

export const LOCK_OPTIONS: Record<keyof LockOptions, OptionCheck> = {
  waitMs: (value, name) => value === Infinity || msBetween(0, 30 * DAY_MS)(value, name),
  holdMs: msBetween(100, 30 * DAY_MS),
  marginMs: msBetween(0, DAY_MS / 2),
  shared: flag,
  permits: integer,
  totalPermits: integer,
  priority: integerBetween(0, MAX_PRIORITY),
  lockDelayMs: msBetween(0, MAX_LOCK_DELAY_MS),
  value: bytes,
  link: text,
  reentrant: flag,
  within: newTypeCheck("a grant", (value) => typeof value?.check === "function"),
  signal: newTypeCheck("an AbortSignal", (value) => typeof value?.aborted === "boolean"),
};

export const CLIENT_OPTIONS: Record<keyof ClientOptions, OptionCheck> = {
  endpoints: newTypeCheck("an array of strings", (value) => Array.isArray(value) && value.every((item) => typeof item === "string")),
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
  ttlMs: msBetween(3000, DAY_MS),
  holdMs: LOCK_OPTIONS.holdMs,
  timeoutMs: msBetween(1, Infinity),
  circuitBreaker: flag,
  logger: newTypeCheck("an object with debug, info and warn", (value) => ["debug", "info", "warn"].every((level) => value?.[level])),
};

/** Maps option names from other lock libraries to their equivalents. */
const OPTION_HINTS: Record<string, string> = { timeout: "waitMs", ifAvailable: "tryLock", mode: "shared", duration: "holdMs" };

export function checkOptions<T extends object>(options: T, known: Record<string, OptionCheck>): T {
  const names = () => Object.keys(known).join(", ");
  if (Object.prototype.toString.call(options) !== "[object Object]") throw new TypeError(`expected an options object (${names()})`);
  for (const [name, value] of Object.entries(options)) {
    if (!Object.hasOwn(known, name)) {
      const hint = `${name}Ms` in known ? `${name}Ms` : OPTION_HINTS[name];
      throw new TypeError(`unknown option ${name}${hint ? `: use ${hint}` : ""}; valid options: ${names()}`);
    }
    if (value !== undefined) known[name]!(value, name);
  }
  return options;
}

/** Splits the arguments `[options], [callback]`. */
export function splitOptionsAndWork<T extends object, W>(args: unknown[], known: Record<string, OptionCheck>): [T, W | undefined] {
  const work = typeof args.at(-1) === "function" ? args.at(-1) : undefined;
  if (args.length > (work ? 2 : 1)) throw new TypeError("invalid arguments: expected (path, [options], [callback])");
  if (/GeneratorFunction/.test(Object.prototype.toString.call(work))) throw new TypeError("the callback must not be a generator");
  return [checkOptions((args[0] === work || args[0] === undefined ? {} : args[0]) as T, known), work as W];
}

function checkPaths(paths: string | readonly string[]): string[] {
  const all = typeof paths === "string" ? [paths] : [...new Set([paths].flat())];
  for (const path of all.length ? all : [undefined]) text(path, "a path");
  return all;
}

export function encodeValue(value: string | Uint8Array): string {
  bytes(value, "a value");
  const data = Buffer.from(value);
  if (data.length > MAX_VALUE_BYTES) throw new RangeError(`value is ${data.length} bytes: must be at most ${MAX_VALUE_BYTES}`);
  return data.toString("base64");
}

export function buildLockSpec(paths: string | readonly string[], options: LockOptions, defaults: ClientOptions): LockSpec {
  const { waitMs = Infinity, holdMs = defaults.holdMs, shared, permits = 1, totalPermits = 0, reentrant } = options;
  if ((shared && totalPermits) || permits < 1 || permits > (totalPermits || 1)) {
    throw new RangeError("a semaphore requires `totalPermits`, with `permits` between 1 and `totalPermits`, and cannot be shared");
  }
  const value = options.value === undefined ? "" : encodeValue(options.value);
  if (value && (shared || totalPermits)) throw new RangeError("only an exclusive lock can have a value");
  const shortestMs = Math.min(defaults.ttlMs ?? DEFAULT_TTL_MS, holdMs ?? Infinity);
  const { marginMs = shortestMs / 6 } = options;
  msBetween(0, shortestMs / 2)(marginMs, "marginMs");
  const mode: LockMode = totalPermits
    ? { mode: "MODE_PERMIT", permits, totalPermits }
    : { mode: shared ? "MODE_SHARED" : "MODE_EXCLUSIVE" };
  const { marginMs: minMarginMs, priority, lockDelayMs, link } = options;
  return { paths: checkPaths(paths), mode, waitMs, holdMs, marginMs, minMarginMs, priority, lockDelayMs, value, reentrant, link };
}
