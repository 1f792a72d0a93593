// Routing uses only the URL fragment, as in #/lock?path=/deploy, so it works behind any proxy prefix.
import { Store } from "./store";

export type Query = Record<string, string | undefined>;

export interface ViewProps {
  query: Query;
}

export interface Route {
  view: string;
  query: Query;
  /** entry identifies the entry in the browser's history. */
  entry: number;
}

function parseRoute(): Route {
  if (!history.state) {
    history.replaceState(Math.random(), "");
  }
  const [view, ...rest] = location.hash.replace(/^#\/?/, "").split("?");
  return { view, query: Object.fromEntries(new URLSearchParams(rest.join("?"))), entry: history.state };
}

export const route = new Store(parseRoute());

// The browser would restore the position before the view has loaded its data, when the page is too short.
history.scrollRestoration = "manual";
const scrollByEntry = new Map<number, number>();

addEventListener("hashchange", () => {
  scrollByEntry.set(route.value.entry, scrollY);
  route.set(parseRoute());
});

/** restoreScroll scrolls to where the user left the current history entry, or to the top of a new one. */
export function restoreScroll(): void {
  const top = scrollByEntry.get(route.value.entry) ?? 0;
  document.body.style.setProperty("--height-while-loading", `${top + innerHeight}px`);
  scrollTo(0, top);
}

/** viewUrl returns the URL for a view, omitting empty parameters. */
export function viewUrl(view: string, query: Query = {}): string {
  const given = Object.entries(query).filter((entry): entry is [string, string] => Boolean(entry[1]));
  const text = new URLSearchParams(given).toString().replaceAll("%2F", "/");
  return `#/${view}${text && "?"}${text}`;
}

/** urlWithQuery returns the current URL with updated parameters. It resets pagination unless skip is given. */
export const urlWithQuery = (query: Query) => viewUrl(route.value.view, { ...route.value.query, skip: "", ...query });

/** replaceQuery updates URL parameters without adding a browser history entry. */
export function replaceQuery(query: Query): void {
  history.replaceState(history.state, "", urlWithQuery(query));
  route.set(parseRoute());
}
