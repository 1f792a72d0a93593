import { useState } from "preact/hooks";
import { type ApiError, homeApi, toApiError } from "./api";
import { CopyableCommand, Icon, Notice, renderMessage } from "./components";
import { secret, setSecret } from "./credentials";

export const Login = ({ failure }: { failure: ApiError }) => (
  <main class="login card">
    <h1>
      <Icon name="lock" /> Lockstep
    </h1>
    {failure.reason === "no_key" ? (
      <p>{renderMessage(failure.message)}</p>
    ) : (
      <PasswordForm initialError={secret.value && failure.message} />
    )}
  </main>
);

function PasswordForm({ initialError }: { initialError: string }) {
  const [password, setPassword] = useState("");
  const [problem, setProblem] = useState(initialError);
  const [busy, setBusy] = useState(false);

  async function submit(event: Event): Promise<void> {
    event.preventDefault();
    setProblem("");
    setBusy(true);
    try {
      const typed = encodeURIComponent(password.trim()); // some characters are not valid in a header
      await homeApi.checkSecret(typed);
      if (typed === secret.value) {
        location.reload(); // the stored password was rejected earlier, so restart polling
      }
      setSecret(typed);
    } catch (error) {
      setProblem(toApiError(error).message);
    }
    setBusy(false);
  }

  return (
    <form onSubmit={submit}>
      <label>
        Password
        <input type="password" autocomplete="current-password" autofocus required onInput={(e) => setPassword(e.currentTarget.value)} />
      </label>
      {problem && <Notice tone="bad">{renderMessage(problem)}</Notice>}
      <button class="primary" disabled={busy}>
        Log in
      </button>
      <p class="muted">To get a password, ask an operator to run:</p>
      <CopyableCommand line="lockstep passwords issue NAME" />
      <p class="muted">If you have the CLI configured, you can log in without a password:</p>
      <CopyableCommand line="lockstep ui" />
    </form>
  );
}
