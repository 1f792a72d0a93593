// All that selects a view is in the fragment of the address, as in #/lock?path=/deploy. So it works under any prefix.
import { Store } from "./store";

export type Query = Record<string, string | undefined>;

export interface Route {
  view: string;
  query: Query;
}

function parse(): Route {
  const [view, ...rest] = location.hash.replace(/^#\/?/, "").split("?");
  return { view, query: Object.fromEntries(new URLSearchParams(rest.join("?"))) };
}

export const route = new Store(parse());
addEventListener("hashchange", () => route.set(parse()));

/** address returns the address of a view. It leaves out empty parameters. */
export function address(view: string, query: Query = {}): string {
  const given = Object.entries(query).filter((entry): entry is [string, string] => Boolean(entry[1]));
  const text = new URLSearchParams(given).toString().replaceAll("%2F", "/");
  return `#/${view}${text && "?"}${text}`;
}

/** changed returns the address of the current view with other parameters, at its first row unless they say otherwise. */
export const changed = (query: Query) => address(route.value.view, { ...route.value.query, skip: "", ...query });

/** replace changes parameters without a new entry in the browser's history. */
export function replace(query: Query): void {
  history.replaceState(null, "", changed(query));
  route.set(parse());
}
