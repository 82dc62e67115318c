/** The address: `#/schedules/shop/backup?range=24h` has the path, its parts and parameters. */

import { computed, signal } from "@preact/signals";

const hash = signal(location.hash);
/** The scroll positions of the pages that the user has left, by their address. */
const tops = new Map<string, number>();
history.scrollRestoration = "manual";
if (history.state === null) history.replaceState({}, "");

addEventListener("hashchange", () => {
  const before = path.peek();
  tops.set(hash.peek(), scrollY);
  // Only an entry of the history that was shown before has a state.
  const top = history.state === null ? 0 : (tops.get(location.hash) ?? 0);
  if (history.state === null) history.replaceState({ from: before }, "");
  hash.value = location.hash;
  if (path.peek() !== before) scrollWhenLoaded(top, location.hash, performance.now() + 3_000);
});

function scrollWhenLoaded(top: number, address: string, deadline: number): void {
  requestAnimationFrame(() => {
    if (location.hash !== address) return;
    scrollTo(0, top);
    if (scrollY < top - 1 && performance.now() < deadline) scrollWhenLoaded(top, address, deadline);
  });
}

/** Makes a link return to its page as the user has left it, if they have come from there. */
export function returnIfVisited(event: MouseEvent & { currentTarget: HTMLAnchorElement }): void {
  if (event.ctrlKey || event.metaKey || history.state?.from !== pathOf(event.currentTarget.hash)) return;
  event.preventDefault();
  history.back();
}

const pathOf = (address: string): string => address.slice(1).split("?")[0]?.replace(/\/$/, "") || "/schedules";

/** The path without `#`, such as `/schedules/shop/backup`. */
export const path = computed(() => pathOf(hash.value));
/** The parts of the path, decoded. */
export const parts = computed(() => path.value.split("/").slice(1).map(decodeURIComponent));
/** The parameters after `?`. Filters are there, so that a link shows the same as the page. */
export const params = computed(() => new URLSearchParams(hash.value.split("?")[1] ?? ""));

/** Returns the link to a page. */
export function href(segments: string[], query: Record<string, string | null | undefined> = {}): string {
  const search = new URLSearchParams();
  for (const [name, value] of Object.entries(query)) if (value) search.set(name, value);
  const text = search.toString();
  return `#/${segments.map(encodeURIComponent).join("/")}${text && `?${text}`}`;
}

export function go(segments: string[], query?: Record<string, string | null | undefined>): void {
  location.hash = href(segments, query);
}

/** Changes parameters of the current page without a new entry in the history. `null` removes one. */
export function setParams(change: Record<string, string | null>): void {
  // The user has gone to another page, and `hashchange` has not come yet. Writing the address would take them back.
  if (pathOf(location.hash) !== path.value) return;
  const search = new URLSearchParams(params.value);
  for (const [name, value] of Object.entries(change)) value ? search.set(name, value) : search.delete(name);
  const text = search.toString();
  history.replaceState(history.state, "", `#${path.value}${text && `?${text}`}`);
  hash.value = location.hash;
}

/** The link to a schedule, from its `namespace/name`. */
export const scheduleHref = (name: string) => href(["schedules", ...name.split("/")]);
export const firingHref = (id: string) => href(["firings", id]);
export const incidentHref = (id: string, namespace?: string | null) => href(["incidents", id], { namespace });
