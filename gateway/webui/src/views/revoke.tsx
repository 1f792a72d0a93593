import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { asFailure, type Failure, useApi } from "../api";
import { useMember, useMembers } from "../federation";
import { command, sentence } from "../format";
import { Command, Notice } from "../parts";
import type * as v1 from "../v1";

/** Revocation is what the user has chosen. It keeps its grant while the view behind it moves on. */
export interface Revocation {
  holder: v1.Description_HolderJson;
  name: string;
  now: boolean;
}

interface Props extends Revocation {
  /** The outcome is a sentence, or empty if nothing is known to have changed. */
  onClose: (outcome: string) => void;
}

export function Confirmation({ holder, name, now, onClose }: Props) {
  const api = useApi();
  const owner = useMember().name;
  const cluster = useMembers()[0].name; // the command finds the owner from there
  const { path, token } = holder.grant ?? {};
  const dialog = useRef<HTMLDialogElement>(null);
  const [reason, setReason] = useState("");
  const [busy, setBusy] = useState(false);
  const [failure, setFailure] = useState<Failure>();
  useLayoutEffect(() => dialog.current?.showModal(), []);

  async function submit(event: Event): Promise<void> {
    event.preventDefault();
    setBusy(true);
    try {
      const ended = await api.revoke({ path, token, now, reason });
      onClose(
        ended
          ? `You have taken ${path} from ${name}.`
          : `You have asked ${name} to release ${path}. It keeps the lock until it does, or until its time runs out.`,
      );
    } catch (error) {
      setFailure(asFailure(error));
      setBusy(false);
    }
  }

  return (
    <dialog ref={dialog} class="card" aria-labelledby="question" onClose={() => onClose("")} onCancel={(e) => busy && e.preventDefault()}>
      <form onSubmit={submit}>
        <h2 id="question">
          {now ? (
            <>
              Take <bdi>{path}</bdi> from <bdi>{name}</bdi>?
            </>
          ) : (
            <>
              Ask <bdi>{name}</bdi> to release <bdi>{path}</bdi>?
            </>
          )}
        </h2>
        <Notice tone="warn">{now ? holder.ifForced : holder.ifRevoked}</Notice>
        <p class="muted">
          This revokes the grant with token {token} in the cluster <b>{owner}</b>. It cannot hit a later holder.
        </p>
        <label>
          Reason, for the holder and the audit log
          <input maxLength={256} placeholder="optional" onInput={(e) => setReason(e.currentTarget.value)} />
        </label>
        <Command line={command("release", path, { force: true, now, token, cluster, reason })} />
        {failure && <Notice tone="bad">{explain(failure)}</Notice>}
        <div class="actions">
          <button type="button" disabled={busy} onClick={() => dialog.current?.close()}>
            {failure ? "Close" : "Cancel"}
          </button>
          <button class={now ? "danger" : "primary"} disabled={busy || failure?.reason === "no_grant"}>
            {now ? "Take it away" : "Ask for it back"}
          </button>
        </div>
      </form>
    </dialog>
  );
}

function explain(failure: Failure): string {
  if (failure.reason === "no_grant") {
    return "That grant no longer exists, so nothing was changed. Close this to see who holds the lock now.";
  }
  return sentence(failure.message) + (failure.code === "unavailable" ? " The request may have taken effect. It is safe to try again." : "");
}
