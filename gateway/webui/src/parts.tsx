// Components shared by the views.
import type { ComponentChildren } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import { home } from "./api";
import { dateAndTime, duration, escape, ms, second } from "./format";
import { lockName } from "./names";
import { address, replace, route } from "./route";
import type { Snapshot } from "./snapshot";
import type * as v1 from "./v1";

interface Parent {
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

export const Badge = ({ tone, children }: Parent & { tone?: Tone }) => (
  <span class={`badge ${tone ?? ""}`}>
    {tone && <Icon name={tone} />}
    {children}
  </span>
);

export const Notice = ({ tone, children }: Parent & { tone: Tone }) => (
  <div class={`notice ${tone}`} role={tone === "bad" ? "alert" : "status"}>
    <Icon name={tone} />
    <div>{children}</div>
  </div>
);

export const Empty = ({ title, children }: Parent & { title: string }) => (
  <div class="card empty">
    <strong>{title}</strong>
    {children && <p>{children}</p>}
  </div>
);

/** withCode renders text in backticks as code. */
export const withCode = (text: string) => text.split("`").map((part, i) => (i % 2 ? <code>{part}</code> : part));

export function Command({ line }: { line: string }) {
  const [copied, setCopied] = useState(false);
  async function copy(): Promise<void> {
    await navigator.clipboard.writeText(escape(line));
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
export function Heading({ title, line, listing = true }: { title: string; line: string; listing?: boolean }) {
  const flag = home.stale.use() && listing ? " --stale -1s" : "";
  useEffect(() => void (document.title = `${escape(title)} · Lockstep`), [title]);
  return (
    <div class="heading">
      <h1>{title}</h1>
      <Command line={line + flag} />
    </div>
  );
}

export const ClusterBadge = ({ at }: { at: Snapshot }) => (at.cluster ? <Badge>cluster {at.cluster}</Badge> : null);

export const hiddenLock = "hidden lock (no read permission)";

/** Path links to a lock, using the name that its clients use. */
export function Path({ path }: { path?: string }) {
  if (!path) {
    return <em>{hiddenLock}</em>;
  }
  const { name, kind } = lockName(path);
  return (
    <>
      <a class="path" dir="ltr" href={address("lock", { path })} title={kind && escape(path)}>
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

/** Client shows a session's label and links to its locks. */
export function Client({ at, session }: { at: Snapshot; session?: string }) {
  const name = at.name(session);
  return session ? (
    <a class="client" dir="auto" href={address("locks", { session, cluster: at.cluster })}>
      {name}
    </a>
  ) : (
    <em>{name}</em>
  );
}

/** Age shows the time elapsed since a log time, with the timestamp in a tooltip. */
export const Age = ({ at, since }: { at: Snapshot; since?: string }) => (
  <span class="age" title={at.now ? `since ${dateAndTime(at.at(since))}` : undefined}>
    {duration(at.age(since))}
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

/** silence returns the time since the session's last heartbeat. */
export const silence = (s: v1.SessionInfoJson) => Math.max(ms(s.heartbeatAgeNs), ms(s.unresponsiveNs));

/** GrantBadges shows a grant's revocation, liveness and expiry status. */
export function GrantBadges({ at, grant }: { at: Snapshot; grant: v1.GrantJson }) {
  const s = at.session(grant.session);
  return (
    <>
      {grant.revocationNumber && <Badge tone="warn">being revoked</Badge>}
      {s?.nearExpiry && !s.isLease && <Badge tone="warn">unresponsive for {duration(silence(s))}</Badge>}
      {(s?.isLease || !grant.session) && !grant.expiresAtNs && <Badge>never expires</Badge>}
      {grant.expiresAtNs && <Badge>expires in {duration(at.until(grant.expiresAtNs))}</Badge>}
    </>
  );
}

/** Filter is a text input that updates a URL parameter as the user types. */
export function Filter({ name, label, hint }: { name: string; label: string; hint?: string }) {
  const value = route.use().query[name] ?? "";
  const [text, setText] = useState(value);
  const timer = useRef(0);
  useEffect(() => setText((typed) => (typed.trim() === value ? typed : value)), [value]);
  useEffect(() => () => clearTimeout(timer.current), []);
  function edit(typed: string): void {
    setText(typed);
    clearTimeout(timer.current);
    timer.current = setTimeout(() => replace({ [name]: typed.trim() }), 250);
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

export const PrefixFilter = () => <Filter name="prefix" label="Path prefix" hint="/" />;

/** prefixOf normalizes partial input to a lock path. */
export const prefixOf = (typed = "") => `/${typed.replace(/^\/+|\/+$/g, "")}`;

/** Choice is a dropdown bound to a URL parameter. */
export const Choice = ({
  name,
  label,
  value,
  of,
}: {
  name: string;
  label: string;
  value: string;
  of: Record<string, { label: string }>;
}) => (
  <label>
    {label}
    <select value={value} onChange={(e) => replace({ [name]: e.currentTarget.value })}>
      {Object.entries(of).map(([key, option]) => (
        <option value={key}>{option.label}</option>
      ))}
    </select>
  </label>
);

/** chosen returns key if it is a valid option, or else the first option. */
export const chosen = <T extends object>(options: T, key = "") => (Object.hasOwn(options, key) ? key : Object.keys(options)[0]) as keyof T;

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
