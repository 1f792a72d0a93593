import type { FunctionComponent } from "preact";
import { useEffect, useLayoutEffect, useRef } from "preact/hooks";
import { homeApi, toApiError } from "./api";
import { EmptyState, Icon, Notice, renderMessage } from "./components";
import { isPassword, randomSecret, secret, setSecret } from "./credentials";
import { ClusterScopeNotice, FederationProvider, HealthBadge, useMembers, useTargets } from "./federation";
import { second } from "./format";
import { Login } from "./login";
import { usePoll } from "./poll";
import { replaceQuery, restoreScroll, route, type ViewProps, viewUrl } from "./route";
import { BlockedView } from "./views/blocked";
import { ClusterView } from "./views/cluster";
import { DeadlocksView } from "./views/deadlocks";
import { EventsView } from "./views/events";
import { GraphView } from "./views/graph";
import { JobsView } from "./views/jobs";
import { LimitersView } from "./views/limiters";
import { LockView } from "./views/lock";
import { LocksView } from "./views/locks";
import { RoutesView, UnownedRangeNotice } from "./views/routes";
import { SessionsView } from "./views/sessions";

const views: { name: string; tab?: string; View: FunctionComponent<ViewProps> }[] = [
  { name: "", tab: "Blocked", View: BlockedView },
  { name: "locks", tab: "Locks", View: LocksView },
  { name: "lock", View: LockView },
  { name: "graph", tab: "Graph", View: GraphView },
  { name: "deadlocks", tab: "Deadlocks", View: DeadlocksView },
  { name: "jobs", tab: "Jobs", View: JobsView },
  { name: "limiters", tab: "Limiters", View: LimitersView },
  { name: "sessions", tab: "Sessions", View: SessionsView },
  { name: "events", tab: "Events", View: EventsView },
  { name: "cluster", tab: "Cluster", View: ClusterView },
  { name: "routes", tab: "Routes", View: RoutesView },
];

/** redeemTicket exchanges a `lockstep ui` ticket for a key (see uiproxy.Tickets). An invalid ticket does not log the user out. */
async function redeemTicket(ticket: string): Promise<void> {
  const key = `${encodeURIComponent(ticket)}.${randomSecret()}`;
  const failure = await homeApi.checkSecret(key).catch(toApiError);
  if (failure?.code !== "unauthenticated") {
    setSecret(key);
  }
  replaceQuery({ ticket: "" });
}

export function App() {
  const { ticket } = route.use().query;
  const key = secret.use(); // remounting on a new login discards the previous user's data
  useLayoutEffect(() => void (ticket && redeemTicket(ticket)), [ticket]);
  return ticket ? <main class="loading">Connecting…</main> : <LoginGate key={key} />;
}

function LoginGate() {
  const cluster = usePoll(() => homeApi.getCluster(), 3 * second);
  return cluster.failure?.code === "unauthenticated" ? (
    <Login failure={cluster.failure} />
  ) : (
    <FederationProvider status={cluster}>
      <Page />
    </FederationProvider>
  );
}

function Page() {
  const members = useMembers();
  const federated = members.length > 1 || members[0].routes?.table;
  const { view, query, entry } = route.use();
  const main = useRef<HTMLElement>(null);
  usePoll(async () => (federated && members[0].status.failure) || homeApi.probeLeader(), second);
  useLayoutEffect(() => {
    main.current?.focus({ preventScroll: true });
    restoreScroll();
  }, [entry]);
  const View = views.find((v) => v.name === view)?.View;
  return (
    <>
      <header>
        <div class="bar">
          <a class="brand" href={viewUrl("")}>
            <Icon name="lock" /> Lockstep
          </a>
          <a class="health" href={viewUrl("cluster")}>
            {members.map(
              ({ name, api, status }) =>
                api && (
                  <span key={name}>
                    {name} <HealthBadge status={status} />
                  </span>
                ),
            )}
          </a>
          <SearchBox />
          <AccountMenu />
        </div>
        <nav>
          {views.map(
            (v) =>
              v.tab &&
              (v.name !== "routes" || federated) && (
                <a href={viewUrl(v.name)} aria-current={v.name === view && "page"}>
                  {v.tab}
                </a>
              ),
          )}
        </nav>
      </header>
      <main ref={main} tabIndex={-1}>
        <ClusterScopeNotice />
        <UnownedRangeNotice />
        {view !== "cluster" && <CriticalNotices />}
        {!["lock", "cluster", "routes"].includes(view) && <PermissionScopeNote />}
        {View ? <View key={query.path} query={query} /> : <EmptyState title="Page not found">Select one of the tabs above.</EmptyState>}
      </main>
    </>
  );
}

function CriticalNotices() {
  const members = useMembers();
  return (
    <>
      {members.map(({ name, status }) => {
        const critical = !status.failure && status.data?.problems?.find((p) => p.severity === "critical");
        return (
          critical && (
            <Notice key={name} tone="bad">
              {members.length > 1 && <strong>Cluster {name}: </strong>}
              {renderMessage(critical.message)} <a href={viewUrl("cluster")}>View cluster status</a>
            </Notice>
          )
        );
      })}
    </>
  );
}

/** PermissionScopeNote keeps a principal that cannot read every path from mistaking an empty list for an idle cluster. */
function PermissionScopeNote() {
  // Only the reporting node's flag is reliable, because it also hides the other nodes' counts if it has not reached a leader.
  const isRestricted = useTargets().some(({ status: { data } }) =>
    data?.nodes?.some(({ member, status }) => member?.node === data.node && status?.countsHidden),
  );
  return isRestricted ? <p class="muted">Showing only what you have permission to read.</p> : null;
}

function SearchBox() {
  const input = useRef<HTMLInputElement>(null);
  useEffect(() => {
    function focus(event: KeyboardEvent): void {
      if (event.key === "/" && !(event.target instanceof HTMLInputElement)) {
        event.preventDefault();
        input.current?.focus();
      }
    }
    addEventListener("keydown", focus);
    return () => removeEventListener("keydown", focus);
  }, []);
  function submit(event: Event): void {
    event.preventDefault();
    const search = input.current!.value.trim();
    const pastedView = /^https?:\/\/[^#]*(#\/.*)/.exec(search)?.[1];
    location.hash = pastedView ?? viewUrl("locks", { search });
    input.current!.value = "";
  }
  return (
    <form role="search" onSubmit={submit}>
      <input
        ref={input}
        type="search"
        aria-label="Search locks"
        aria-keyshortcuts="/"
        placeholder="Search locks or paste a link"
        autocapitalize="off"
      />
      <kbd aria-hidden="true">/</kbd>
    </form>
  );
}

const themeKey = "lockstep theme";
document.documentElement.style.colorScheme = localStorage.getItem(themeKey) ?? "";

/** toggleTheme switches between following the system theme and overriding it. */
function toggleTheme(): void {
  const { style } = document.documentElement;
  const other = matchMedia("(prefers-color-scheme: dark)").matches ? "light" : "dark";
  style.colorScheme = style.colorScheme === other ? "" : other;
  localStorage.setItem(themeKey, style.colorScheme);
}

function AccountMenu() {
  const acl = usePoll(() => homeApi.read("ClusterService/GetACL", {}), 60 * second).data?.acl;
  return (
    <div class="account">
      {acl && (
        <span title="The web UI uses this principal's permissions.">
          as <bdi>{acl.principal}</bdi>
        </span>
      )}
      {isPassword(secret.value) && (
        <button class="quiet" onClick={() => setSecret("")}>
          Log out
        </button>
      )}
      <button class="quiet" aria-label="Toggle dark mode" onClick={toggleTheme}>
        <Icon name="theme" />
      </button>
    </div>
  );
}
