// Reads configuration and PEM files. The PEM rules are those of the Go package transport/certs.

import { closeSync, openSync, readSync } from "node:fs";
import { ConfigError } from "./errors.js";
import { isPEM } from "./protocol.js";

const MAX_FILE_SIZE = 1 << 20;

const PEM_BLOCK = /^-----BEGIN ([A-Z0-9 ]+)-----[ \t]*\r?\n([A-Za-z0-9+/=\s]*\n)-----END \1-----[ \t]*$/;
/** Matches a line that a damaged block leaves behind. */
const PEM_FRAGMENT = /^(?![ \t]*#).*-----|^-+(?![^])|^[A-Za-z0-9+/]{64}\r?\n/;

function readFile(file: string): Buffer {
  const buffer = Buffer.allocUnsafe(MAX_FILE_SIZE + 1);
  const descriptor = openSync(file, "r");
  try {
    let size = 0;
    while (size < buffer.length) {
      const count = readSync(descriptor, buffer, { offset: size });
      if (!count) return buffer.subarray(0, size);
      size += count;
    }
  } finally {
    closeSync(descriptor);
  }
  throw new ConfigError(`${file} is larger than 1 MiB: is it a configuration file?`);
}

export function readConfigFile(file: string): string {
  const data = readFile(file);
  try {
    return new TextDecoder("utf-8", { fatal: true }).decode(data);
  } catch {
    throw new ConfigError(`${file} is not valid UTF-8: save it with that encoding`);
  }
}

/** Returns one character per byte, because the text around the blocks may be in any encoding. Byte order marks are removed. */
export function readPEM(pemOrPath: string): string {
  return (isPEM(pemOrPath) ? Buffer.from(pemOrPath) : readFile(pemOrPath)).toString("latin1").replaceAll("\xef\xbb\xbf", "");
}

/** Returns each certificate as a PEM block. Throws for a damaged block, which Node.js would skip. */
export function readCertificates(pemOrPath: string): string[] {
  const name = isPEM(pemOrPath) ? "the PEM text" : pemOrPath;
  const text = readPEM(pemOrPath);
  const blocks: string[] = [];
  for (const { 1: label, 2: body = "", index } of text.matchAll(new RegExp(`${PEM_BLOCK.source}|${PEM_FRAGMENT.source}`, "gm"))) {
    if (label === "CERTIFICATE") {
      blocks.push(`-----BEGIN CERTIFICATE-----\n${body.trim().replace(/\s+/g, "\n")}\n-----END CERTIFICATE-----\n`);
    } else if (!label || label.includes("CERTIFICATE")) {
      const line = text.slice(0, index).split("\n").length;
      throw new ConfigError(`line ${line} of ${name} is part of an incomplete, damaged, indented or unsupported block`);
    }
  }
  if (!blocks.length) throw new ConfigError(`${name} has no CERTIFICATE block: expected PEM text in UTF-8`);
  return blocks;
}
