import { JetStreamApiCodes, JetStreamApiError, jetstream } from "@nats-io/jetstream";
import { type KV, Kvm } from "@nats-io/kv";
import { connect, headers } from "@nats-io/transport-node";
import type { LockClient } from "./worker.js";

const value = new Uint8Array();

/** Returns a client that uses the lock from ../../nats.go, but fails instead of waiting. */
export async function connectNATS(address: string): Promise<LockClient> {
  const connection = await connect({ servers: address, reconnect: false });
  const stream = jetstream(connection);
  const bucket = await new Kvm(stream).open("locks");
  const deletions = new Map<string, number>();
  return {
    async lock(path, work) {
      const lastSubjectSequence = await createKey(bucket, path, deletions.get(path) ?? 0);
      await work();
      const deletion = headers();
      deletion.set("KV-Operation", "DEL");
      const options = { headers: deletion, expect: { lastSubjectSequence } };
      const ack = await retryWhileKeyBusy(() => stream.publish(`$KV.locks.${path}`, value, options));
      deletions.set(path, ack.seq);
    },
    close: () => connection.close(),
  };
}

async function retryWhileKeyBusy<T>(write: () => Promise<T>): Promise<T> {
  try {
    return await write();
  } catch (error) {
    if (!(error instanceof JetStreamApiError) || error.code !== JetStreamApiCodes.StreamWrongLastSequenceUnknown) throw error;
    return retryWhileKeyBusy(write);
  }
}

async function createKey(bucket: KV, key: string, lastDeletion: number): Promise<number> {
  try {
    return await retryWhileKeyBusy(() => bucket.put(key, value, { previousSeq: lastDeletion }));
  } catch (error) {
    if (!(error instanceof JetStreamApiError) || error.code !== JetStreamApiCodes.StreamWrongLastSequence) throw error;
    return bucket.create(key, value); // the deletion has expired
  }
}
