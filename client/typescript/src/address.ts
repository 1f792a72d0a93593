import { ConfigError } from "./errors.js";

export function splitAddress(address: string, at = "endpoints"): { host: string; port: number } {
  // Credentials must not be printed.
  if (address.includes("@")) throw new ConfigError(`${at}: an address has credentials: use host:port, such as 10.0.0.1:7411`);
  const match = /^(?:\[([^[\]]*)\]|([^:[\]]*)):(\d{1,5})$/.exec(address);
  const port = Number(match?.[3]);
  if (!match || port < 1 || port > 65535) {
    throw new ConfigError(`${at}: "${address}" is not an address: use host:port, such as 10.0.0.1:7411`);
  }
  return { host: match[1] || match[2] || "localhost", port };
}
