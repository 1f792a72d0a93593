// Routing uses only the URL fragment, as in #/lock?path=/deploy, so it works behind any proxy prefix.
import { Store } from "./store";

export type Query = Record<string, string | undefined>;

export interface ViewProps {
  query: Query;
}

export interface Route {
  view: string;
  query: Query;
}

function parseRoute(): Route {
  const [view, ...rest] = location.hash.replace(/^#\/?/, "").split("?");
  return { view, query: Object.fromEntries(new URLSearchParams(rest.join("?"))) };
}

export const route = new Store(parseRoute());
addEventListener("hashchange", () => route.set(parseRoute()));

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
  history.replaceState(null, "", urlWithQuery(query));
  route.set(parseRoute());
}
