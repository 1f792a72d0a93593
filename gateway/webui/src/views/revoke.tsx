import type { ComponentChildren } from "preact";
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { type ApiError, toApiError } from "../api";
import { CopyableCommand, Notice, renderMessage, type Tone } from "../components";
import { useMembers } from "../federation";
import { formatCommand } from "../format";
import { lockTitle } from "../names";
import { formatProcessName, type Snapshot } from "../snapshot";
import type * as v1 from "../v1";

/** Revocation captures the grant that the user selected, so that background refreshes cannot change the target. */
export interface Revocation {
  holder: v1.Description_HolderJson;
  snapshot: Snapshot;
  immediate: boolean;
}

/** RevocationOutcome describes the result of a revocation. */
export interface RevocationOutcome {
  /** The tone is only good if the holder is known to have stopped. */
  tone: Tone;
  message: string;
  /** pendingToken is set if the holder still has to release its grant. The message applies until it does. */
  pendingToken?: string;
}

interface RevokeDialogProps extends Revocation {
  /** Called with the outcome, or without one if the action was canceled or failed. */
  onClose: (outcome?: RevocationOutcome) => void;
}

export const actionLabel = (immediate: boolean) => (immediate ? "Force release now" : "Stop holder and release");

/** forcedWarning explains that a forced release leaves the holder running. It matches `lockstep release`. */
export const forcedWarning = (process: string) =>
  "Forcing does not stop the holder. If it is still running, it overlaps with the next one " +
  `until its work ends or the process ${process} is stopped.`;

function describeOutcome({ snapshot, holder }: Revocation, hasEnded: boolean): RevocationOutcome {
  const { path = "", token, session } = holder.grant ?? {};
  const name = snapshot.clientName(session);
  const lock = lockTitle(path);
  const process = formatProcessName(name, snapshot.session(session)?.host);
  if (!session) {
    return { tone: "good", message: `Released ${lock}, which was held by ${name}.` };
  }
  if (hasEnded) {
    return { tone: "warn", message: `Force released ${lock}, which was held by ${name}. ${forcedWarning(process)}` };
  }
  const until = snapshot.session(session)?.isLease
    ? "it releases the lock or its lease expires."
    : `its work ends or the process ${process} is stopped.`;
  return {
    tone: "warn",
    message: `Revocation requested, but ${name} still holds ${lock}. It keeps the lock until ${until}`,
    pendingToken: token,
  };
}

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
  useLayoutEffect(() => {
    dialog.current?.showModal();
    dialog.current?.scrollTo(0, 0); // on a small screen, focusing Cancel scrolls the question and the warning out of view
  }, []);

  async function submit(event: Event): Promise<void> {
    event.preventDefault();
    setBusy(true);
    try {
      const ended = await snapshot.api.revoke({ path, token, immediate, reason });
      onClose(describeOutcome({ snapshot, holder, immediate }, ended));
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

function describeFailure(failure: ApiError): ComponentChildren {
  if (failure.reason === "no_grant") {
    return "This client no longer holds the lock, so nothing was changed. Close this dialog to see the current holder.";
  }
  return [renderMessage(failure.message), failure.code === "unavailable" && " The request may have taken effect. It is safe to try again."];
}
