// The Redis and Terraform gateways derive lock paths from the names that their clients use. This
// module converts the paths back for display.

export interface LockName {
  name: string;
  /** Set for locks that are not shown by path. */
  kind?: string;
}

export function lockName(path: string): LockName {
  const [, db, escaped] = /^\/redis\/(0|[1-9]\d*)\/([^/]+)$/.exec(path) ?? [];
  const key = escaped && decodeRedisKey(escaped);
  if (key) {
    return { name: key, kind: `Redis db ${db}` };
  }
  const [, address, query = ""] = /^(\/terraform(?:\/.+)?)\/#state(\?[^/]*)?$/.exec(path) ?? [];
  return address ? { name: address + query, kind: "Terraform" } : { name: path };
}

/** lockTitle is lockName as plain text. */
export function lockTitle(path: string): string {
  const { name, kind } = lockName(path);
  return kind ? `${name} (${kind})` : name;
}

/** decodeRedisKey accepts only the gateway's exact encoding, so that no other lock can impersonate a key. */
function decodeRedisKey(escaped: string): string | undefined {
  try {
    const key = decodeURIComponent(escaped);
    return key.trim() && key.replace(/[\0- %/\x7f-\xa0]/g, encodeURIComponent) === escaped ? key : undefined;
  } catch {
    return undefined; // binary and hashed keys are shown by path
  }
}
