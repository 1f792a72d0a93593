// The parts that several views share.
import type { ComponentChildren } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import { type Failure, reachable, useApi } from "./api";
import { count, dateAndTime, duration, escape, ms, second, sentence, timeOfDay } from "./format";
import type { Polled } from "./poll";
import { address, changed, replace, route } from "./route";
import { type Answer, Snapshot } from "./snapshot";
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

/** Each tone has a shape as well as a colour. */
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

/** withCode sets what is between backquotes as code. */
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

/** Heading begins a view, with the command that shows the same. If that is a listing, it needs a flag without a quorum. */
export function Heading({ title, line, listing = true }: { title: string; line: string; listing?: boolean }) {
  const flag = useApi().stale.use() && listing ? " --stale -1s" : "";
  useEffect(() => void (document.title = `${escape(title)} · Lockstep`), [title]);
  return (
    <div class="heading">
      <h1>{title}</h1>
      <Command line={line + flag} />
    </div>
  );
}

/** Elsewhere stands for a path of another cluster. If the page shows that one, too, the style hides the section. */
export const Elsewhere = ({ failure }: { failure: Failure }) =>
  reachable.value ? <p class="elsewhere" /> : <Notice tone="warn">{sentence(failure.message)}</Notice>;

/** Loaded shows an answer, and says so if it is stale or could not be refreshed. */
export function Loaded<T extends Answer>({
  from,
  children,
}: {
  from: Polled<T | undefined>;
  children: (data: T, at: Snapshot) => ComponentChildren;
}) {
  const { data, failure } = from;
  const { cluster } = useApi();
  if (failure?.reason === "moved") {
    return <Elsewhere failure={failure} />;
  }
  if (!data) {
    return failure ? <Notice tone="bad">{withCode(sentence(failure.message))}</Notice> : <p class="loading">Loading…</p>;
  }
  const at = new Snapshot(data, cluster);
  return (
    <>
      {failure && (
        <Notice tone="warn">
          <strong>Stale.</strong> {sentence(failure.message)} This was loaded at {timeOfDay(from.at!)}. The page keeps trying.
        </Notice>
      )}
      {!failure && !data.info?.linearizable && (
        <Notice tone="warn">
          <strong>Stale.</strong> No leader answers. This is the last state that {data.info?.node} knows
          {ms(data.info?.ageNs) > second && `, and at most ${duration(ms(data.info?.ageNs))} old`}.
        </Notice>
      )}
      {children(data, at)}
    </>
  );
}

export const hiddenLock = "a lock that you may not see";

export const Path = ({ path }: { path?: string }) =>
  path ? (
    <a class="path" dir="ltr" href={address("lock", { path })}>
      {path}
    </a>
  ) : (
    <em>{hiddenLock}</em>
  );

/** Client names a session, and leads to its locks. */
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

/** Age shows the time since a log time, with the time of day at hand. */
export const Age = ({ at, since }: { at: Snapshot; since?: string }) => (
  <span class="age" title={at.now ? `since ${dateAndTime(at.at(since))}` : undefined}>
    {duration(at.age(since))}
  </span>
);

/** JobLink shows the link that a holder has given, by the host to which it leads. It shows nothing unless that is a web address. */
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

/** silence returns how long the service has not heard from a session. */
export const silence = (s: v1.SessionInfoJson) => Math.max(ms(s.heardNs), ms(s.unresponsiveNs));

/** GrantBadges shows what is unusual about a grant. */
export function GrantBadges({ at, grant }: { at: Snapshot; grant: v1.GrantJson }) {
  const s = at.session(grant.session);
  return (
    <>
      {grant.revocation && <Badge tone="warn">asked to release</Badge>}
      {s?.ending && !s.lease && <Badge tone="warn">silent for {duration(silence(s))}</Badge>}
      {(s?.lease || !grant.session) && !grant.untilNs && <Badge>never expires</Badge>}
      {grant.untilNs && <Badge>expires in {duration(at.until(grant.untilNs))}</Badge>}
    </>
  );
}

/** Filter edits one parameter of the address, as the user types. */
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

export const PrefixFilter = () => <Filter name="prefix" label="Only below the path" hint="/" />;

/** prefixOf makes a path of what a user has typed so far. */
export const prefixOf = (typed = "") => `/${typed.replace(/^\/+|\/+$/g, "")}`;

/** Choice edits a parameter of the address that has one of several values. */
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

/** chosen returns the key if the options have it, and otherwise the first one. */
export const chosen = <T extends object>(options: T, key = "") => (Object.hasOwn(options, key) ? key : Object.keys(options)[0]) as keyof T;

/** Table becomes a list of cards on a narrow screen. */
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
            <th>{name}</th>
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

export const pageSize = 50;
/** The bound of LockSearch.skip. */
const maxSkip = 10_000;

export const skipOf = (text = "") => Math.min(maxSkip, Math.max(0, parseInt(text) || 0));

export function Pager({ skip, shown, total }: { skip: number; shown: number; total?: string }) {
  const { cluster } = useApi();
  const end = skip + shown;
  const more = end < Number(total ?? 0);
  return (
    <p class="pager">
      {shown > 0 && (
        <span>
          {count(skip + 1)}–{count(end)} of {count(total)}
        </span>
      )}
      {skip > 0 && <a href={changed({ skip: String(Math.max(0, skip - pageSize)) })}>Previous</a>}
      {more && (end <= maxSkip ? <a href={changed({ skip: String(end), cluster })}>Next</a> : <span>Search to see the others.</span>)}
    </p>
  );
}
