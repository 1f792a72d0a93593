import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { type ApiError, toApiError } from "../api";
import { CopyableCommand, Notice } from "../components";
import { useMembers } from "../federation";
import { formatCommand, toSentence } from "../format";
import { lockTitle } from "../names";
import type { Snapshot } from "../snapshot";
import type * as v1 from "../v1";

/** Revocation captures the grant that the user selected, so that background refreshes cannot change the target. */
export interface Revocation {
  holder: v1.Description_HolderJson;
  snapshot: Snapshot;
  immediate: boolean;
}

/** RevocationOutcome describes the result of a revocation. */
export interface RevocationOutcome {
  message: string;
  /** pendingToken is set if the holder still has to release its grant. The message applies until it does. */
  pendingToken?: string;
}

interface RevokeDialogProps extends Revocation {
  /** Called with the outcome, or without one if the action was canceled or failed. */
  onClose: (outcome?: RevocationOutcome) => void;
}

export const actionLabel = (immediate: boolean) => (immediate ? "Force release now" : "Stop holder and release");

export function RevokeDialog({ snapshot, holder, immediate, onClose }: RevokeDialogProps) {
  const cluster = useMembers()[0].name; // the CLI routes from the home cluster to the lock's owner
  const { path = "", token, session } = holder.grant ?? {};
  const name = snapshot.clientName(session);
  const lock = lockTitle(path);
  const signalsHolder = !immediate && session && !snapshot.session(session)?.isLease;
  const dialog = useRef<HTMLDialogElement>(null);
  const [reason, setReason] = useState("");
  const [busy, setBusy] = useState(false);
  const [failure, setFailure] = useState<ApiError>();
  useLayoutEffect(() => dialog.current?.showModal(), []);

  async function submit(event: Event): Promise<void> {
    event.preventDefault();
    setBusy(true);
    try {
      const ended = await snapshot.api.revoke({ path, token, immediate, reason });
      onClose(
        ended
          ? { message: `Released ${lock}, which was held by ${name}.` }
          : {
              message: `Revocation requested. ${name} keeps ${lock} until it releases the lock or its session or lease expires.`,
              pendingToken: token,
            },
      );
    } catch (error) {
      setFailure(toApiError(error));
      setBusy(false);
    }
  }

  return (
    <dialog ref={dialog} class="card" aria-labelledby="question" onClose={() => onClose()} onCancel={(e) => busy && e.preventDefault()}>
      <form onSubmit={submit}>
        <h2 id="question">
          {immediate ? (
            <>
              Force release <bdi>{lock}</bdi>, held by <bdi>{name}</bdi>?
            </>
          ) : (
            <>
              Stop <bdi>{name}</bdi> and release <bdi>{lock}</bdi>?
            </>
          )}
        </h2>
        <Notice tone="bad">
          <p>{immediate ? holder.ifForced : holder.ifRevoked}</p>
          {signalsHolder && (
            <p>
              <strong>This can kill a running job.</strong> A command started by <code>lockstep lock</code> receives SIGTERM, followed by
              SIGKILL after 5 seconds by default.
            </p>
          )}
        </Notice>
        <p class="muted">
          This revokes token {token} in cluster <b>{snapshot.cluster || cluster}</b>. If another client has since acquired the lock, it is
          not affected.
        </p>
        <label>
          Reason (sent to the holder and recorded in the audit log)
          <input maxLength={256} placeholder="optional" onInput={(e) => setReason(e.currentTarget.value)} />
        </label>
        <CopyableCommand line={formatCommand("release", path, { force: true, now: immediate, token, cluster, reason })} />
        {failure && <Notice tone="bad">{describeFailure(failure)}</Notice>}
        <div class="actions">
          <button type="button" autofocus disabled={busy} onClick={() => dialog.current?.close()}>
            {failure ? "Close" : "Cancel"}
          </button>
          <button class="danger" disabled={busy || failure?.reason === "no_grant"}>
            {actionLabel(immediate)}
          </button>
        </div>
      </form>
    </dialog>
  );
}

function describeFailure(failure: ApiError): string {
  if (failure.reason === "no_grant") {
    return "This client no longer holds the lock, so nothing was changed. Close this dialog to see the current holder.";
  }
  return (
    toSentence(failure.message) + (failure.code === "unavailable" ? " The request may have taken effect. It is safe to try again." : "")
  );
}
