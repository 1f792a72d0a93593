// Components shared by the views.
import type { ComponentChildren } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import { homeApi } from "./api";
import { dateAndTime, escapeControlChars, formatDuration, nsToMs, second, toSentence } from "./format";
import { lockName } from "./names";
import { replaceQuery, route, viewUrl } from "./route";
import type { Snapshot } from "./snapshot";
import type * as v1 from "./v1";

interface ChildrenProps {
  children?: ComponentChildren;
}

const icons = {
  lock: "M8 11V7a4 4 0 0 1 8 0v4M5 11h14v10H5z",
  wait: "M12 3a9 9 0 1 0 .01 0M12 7v5l3 2",
  good: "M4 13l5 5L20 7",
  warn: "M12 3L2 21h20zM12 10v5M12 18v.01",
  bad: "M8 2h8l6 6v8l-6 6H8l-6-6V8zM9 9l6 6M15 9l-6 6",
  out: "M14 4h6v6M20 4l-9 9M18 14v6H4V6h6",
  theme: "M12 3a9 9 0 1 0 .01 0M12 3v18M12 8h7M12 12h9M12 16h7",
};

export const Icon = ({ name }: { name: keyof typeof icons }) => (
  <svg class="icon" viewBox="0 0 24 24" aria-hidden="true">
    <path d={icons[name]} />
  </svg>
);

/** Each tone has an icon, so that meaning does not depend on color alone. */
export type Tone = "good" | "warn" | "bad";

export const Badge = ({ tone, children }: ChildrenProps & { tone?: Tone }) => (
  <span class={`badge ${tone ?? ""}`}>
    {tone && <Icon name={tone} />}
    {children}
  </span>
);

export const Notice = ({ tone, children }: ChildrenProps & { tone: Tone }) => (
  <div class={`notice ${tone}`} role={tone === "bad" ? "alert" : "status"}>
    <Icon name={tone} />
    <div>{children}</div>
  </div>
);

export const EmptyState = ({ title, children }: ChildrenProps & { title: string }) => (
  <div class="card empty">
    <strong>{title}</strong>
    {children && <p>{children}</p>}
  </div>
);

/** renderMessage formats a server message as a sentence, with `quoted commands` as code. Backticks inside a name are kept. */
export const renderMessage = (message?: string) =>
  toSentence(message)
    .split(/(?<=^|[ (])`([^`]+)`(?=[ .,:;)])/)
    .map((part, i) => (i % 2 ? <code>{part}</code> : part));

export function CopyableCommand({ line }: { line: string }) {
  const [copied, setCopied] = useState(false);
  async function copy(): Promise<void> {
    await navigator.clipboard.writeText(escapeControlChars(line));
    setCopied(true);
    setTimeout(() => setCopied(false), 2 * second);
  }
  return (
    <div class="command">
      <code>{line}</code>
      {navigator.clipboard && (
        <button type="button" class="quiet" onClick={copy}>
          {copied ? "Copied" : "Copy"}
        </button>
      )}
    </div>
  );
}

/** Heading shows a view's title and the equivalent CLI command. List commands get --stale while there is no quorum. */
export function Heading({ title, line, supportsStale = true }: { title: string; line: string; supportsStale?: boolean }) {
  const flag = homeApi.isStale.use() && supportsStale ? " --stale -1s" : "";
  useEffect(() => void (document.title = `${escapeControlChars(title)} · Lockstep`), [title]);
  return (
    <div class="heading">
      <h1>{title}</h1>
      <CopyableCommand line={line + flag} />
    </div>
  );
}

export const ClusterBadge = ({ snapshot }: { snapshot: Snapshot }) => (snapshot.cluster ? <Badge>cluster {snapshot.cluster}</Badge> : null);

export const hiddenLockLabel = "hidden lock (no read permission)";

/** LockLink links to a lock, using the name that its clients use. */
export function LockLink({ path }: { path?: string }) {
  if (!path) {
    return <em>{hiddenLockLabel}</em>;
  }
  const { name, kind } = lockName(path);
  return (
    <>
      <a class="path" dir="ltr" href={viewUrl("lock", { path })} title={kind && escapeControlChars(path)}>
        {name}
      </a>
      {kind && (
        <>
          {" "}
          <Badge>{kind}</Badge>
        </>
      )}
    </>
  );
}

/** ClientLink shows a session's label and links to its locks. */
export function ClientLink({ snapshot, session }: { snapshot: Snapshot; session?: string }) {
  const name = snapshot.clientName(session);
  return session ? (
    <a class="client" dir="auto" href={viewUrl("locks", { session, cluster: snapshot.cluster })}>
      {name}
    </a>
  ) : (
    <em>{name}</em>
  );
}

/** Age shows the time elapsed since a log time, with the timestamp in a tooltip. */
export const Age = ({ snapshot, since }: { snapshot: Snapshot; since?: string }) => (
  <span class="age" title={snapshot.now ? `since ${dateAndTime(snapshot.toWallTime(since))}` : undefined}>
    {formatDuration(snapshot.age(since))}
  </span>
);

/** JobLink renders a holder's link, labeled with its host name. Only HTTP and HTTPS URLs are shown. */
export function JobLink({ link = "" }: { link?: string }) {
  const url = URL.canParse(link) && new URL(link);
  if (!url || (url.protocol !== "https:" && url.protocol !== "http:")) {
    return null;
  }
  return (
    <a class="job" href={url.href} title={url.href} target="_blank" rel="noopener noreferrer">
      {url.host}
      <Icon name="out" />
    </a>
  );
}

export const timeSinceHeartbeat = (s: v1.SessionInfoJson) => Math.max(nsToMs(s.heartbeatAgeNs), nsToMs(s.unresponsiveNs));

/** GrantBadges shows a grant's revocation, liveness and expiry status. */
export function GrantBadges({ snapshot, grant }: { snapshot: Snapshot; grant: v1.GrantJson }) {
  const s = snapshot.session(grant.session);
  return (
    <>
      {grant.revocationNumber && <Badge tone="warn">being revoked</Badge>}
      {s?.nearExpiry && !s.isLease && <Badge tone="warn">unresponsive for {formatDuration(timeSinceHeartbeat(s))}</Badge>}
      {(s?.isLease || !grant.session) && !grant.expiresAtNs && <Badge>never expires</Badge>}
      {grant.expiresAtNs && <Badge>expires in {formatDuration(snapshot.timeUntil(grant.expiresAtNs))}</Badge>}
    </>
  );
}

/** FilterInput is a text input that updates a URL parameter as the user types. */
export function FilterInput({ name, label, hint }: { name: string; label: string; hint?: string }) {
  const value = route.use().query[name] ?? "";
  const [text, setText] = useState(value);
  const timer = useRef(0);
  useEffect(() => setText((typed) => (typed.trim() === value ? typed : value)), [value]);
  useEffect(() => () => clearTimeout(timer.current), []);
  function edit(typed: string): void {
    setText(typed);
    clearTimeout(timer.current);
    timer.current = setTimeout(() => replaceQuery({ [name]: typed.trim() }), 250);
  }
  return (
    <label>
      {label}
      <input
        type="search"
        value={text}
        placeholder={hint}
        spellcheck={false}
        autocapitalize="off"
        onInput={(e) => edit(e.currentTarget.value)}
      />
    </label>
  );
}

export const PrefixFilter = () => <FilterInput name="prefix" label="Path prefix" hint="/" />;

export const normalizePrefix = (typed = "") => `/${typed.replace(/^\/+|\/+$/g, "")}`;

/** QuerySelect is a dropdown bound to a URL parameter. */
export const QuerySelect = ({
  name,
  label,
  value,
  options,
}: {
  name: string;
  label: string;
  value: string;
  options: Record<string, { label: string }>;
}) => (
  <label>
    {label}
    <select value={value} onChange={(e) => replaceQuery({ [name]: e.currentTarget.value })}>
      {Object.entries(options).map(([key, option]) => (
        <option value={key}>{option.label}</option>
      ))}
    </select>
  </label>
);

/** validOptionKey returns key if it is a valid option, or else the first option. */
export const validOptionKey = <T extends object>(options: T, key = "") =>
  (Object.hasOwn(options, key) ? key : Object.keys(options)[0]) as keyof T;

/** Table renders a table that collapses into cards on narrow screens. */
export function Table<T>({
  rows,
  keyOf,
  columns,
}: {
  rows: T[];
  keyOf: (row: T) => unknown;
  columns: Record<string, (row: T) => ComponentChildren>;
}) {
  return (
    <table class="card">
      <thead>
        <tr>
          {Object.keys(columns).map((name) => (
            <th data-column={name}>{name}</th>
          ))}
        </tr>
      </thead>
      <tbody>
        {rows.map((row) => (
          <tr key={keyOf(row)}>
            {Object.entries(columns).map(([name, cell]) => (
              <td data-column={name}>
                <div>{cell(row)}</div>
              </td>
            ))}
          </tr>
        ))}
      </tbody>
    </table>
  );
}
