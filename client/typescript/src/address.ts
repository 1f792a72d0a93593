import { ConfigError } from "./errors.js";

export function parseAddress(address: string): { host: string; port: number } | undefined {
  const match = /^(?:\[([^@[\]]*)\]|([^@:[\]]*)):(\d{1,5})$/.exec(address);
  const port = Number(match?.[3]);
  return match && port >= 1 && port <= 65535 ? { host: match[1] || match[2] || "localhost", port } : undefined;
}

export function splitAddress(address: string, source = "endpoints"): { host: string; port: number } {
  const parsed = parseAddress(address);
  if (parsed) return parsed;
  const problem = address.includes("@") ? "addresses must not contain credentials" : `"${address}" is not a valid address`;
  throw new ConfigError(`${source}: ${problem}: use host:port, such as 10.0.0.1:7411`);
}
