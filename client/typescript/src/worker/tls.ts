// TLS connections to nodes, and the certificates that they use.

import { X509Certificate } from "node:crypto";
import { checkServerIdentity, connect, createSecureContext, type SecureContext, type TLSSocket } from "node:tls";
import { ConfigError } from "../errors.js";
import { readCertificates, readPEM } from "../files.js";
import { isPEM } from "../protocol.js";
import type { Config } from "../types.js";

const VERIFY_INTERVAL_MS = 5000;

/** The CA certificates that each context trusts, as PEM blocks. */
const trustedCAs = new WeakMap<SecureContext, string[]>();

/** Returns a function that reloads rotated certificates. Errors never include the PEM contents. */
export function newCertificateLoader(config: Config): () => SecureContext {
  const given = [config.ca, config.cert, config.key].filter(Boolean);
  let [context, loaded]: [SecureContext | undefined, string] = [undefined, ""];
  return () => {
    try {
      const ca = readCertificates(config.ca);
      const own = config.cert ? { cert: readCertificates(config.cert).join(""), key: readPEM(config.key) } : {};
      const current = JSON.stringify([ca, own]);
      if (current !== loaded) {
        if (own.key !== undefined && !isPEM(own.key)) throw new Error("the key is not in PEM format");
        for (const block of ca) new X509Certificate(block); // createSecureContext ignores a CA that does not parse
        // Allow trusting an intermediate CA without its root.
        context = createSecureContext({ ca, ...own, allowPartialTrustChain: true });
        trustedCAs.set(context, ca);
      }
      loaded = current;
    } catch (error) {
      const files = given.filter((value) => !isPEM(value)).join(", ") || "from PEM text";
      if (!context) throw new ConfigError(`failed to load certificates ${files}: ${(error as Error).message}`);
    }
    return context!;
  };
}

/** Connects to a node. The connection closes once the node certificate has expired, or a CA has been removed. */
export function connectTLS(host: string, port: number, servername: string, loadContext: () => SecureContext): TLSSocket {
  const secureContext = loadContext();
  const socket = connect({
    host,
    port,
    servername,
    secureContext,
    rejectUnauthorized: true,
    // Only check DNS names, because many CAs don't validate the common name.
    checkServerIdentity: (name, certificate) => checkServerIdentity(name, { ...certificate, subject: { ...certificate.subject, CN: "" } }),
    ALPNProtocols: ["http/1.1"],
  });
  return socket.once("secureConnect", () => {
    const expires = Date.parse(socket.getPeerCertificate().valid_to);
    const timer = setInterval(() => {
      const current = trustedCAs.get(loadContext());
      if (Date.now() > expires || trustedCAs.get(secureContext)?.some((ca) => !current?.includes(ca))) socket.destroy();
    }, VERIFY_INTERVAL_MS).unref();
    socket.once("close", () => clearInterval(timer));
  });
}
