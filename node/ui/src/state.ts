/** The state that all pages share: the time, the user's settings, the cluster and the signed-in user. */

import { computed, effect, signal } from "@preact/signals";
import { type Api, type ApiError, get, listeners, requestWithHeaders } from "./api/client";

/** The time in milliseconds, updated each second while the page is visible. */
export const now = signal(Date.now());

export const screenWidth = signal(innerWidth);
addEventListener("resize", () => (screenWidth.value = innerWidth));
/** True on a phone, where the list of schedules has two lines for each. */
export const isNarrow = computed(() => screenWidth.value <= 900);

export type Theme = "system" | "light" | "dark";
/** `schedule` shows each schedule in its own time zone. */
type Zone = "local" | "utc" | "schedule";
type Density = "normal" | "compact";

function setting<T extends string>(name: string, initial: T) {
  const stored = signal((localStorage.getItem(`campanile.${name}`) as T | null) ?? initial);
  effect(() => localStorage.setItem(`campanile.${name}`, stored.value));
  return stored;
}

export const theme = setting<Theme>("theme", "system");
export const zone = setting<Zone>("zone", "local");
export const density = setting<Density>("density", "normal");
/** Whether long lines of an output continue on the next line. */
export const wrapping = setting<"on" | "off">("wrapping", "on");

effect(() => {
  document.documentElement.dataset.theme = theme.value;
  document.documentElement.dataset.density = density.value;
});

/** The cluster as the node sees it; `null` until the first response. */
export const cluster = signal<Api["Cluster"] | null>(null);
/** The signed-in user; `null` if a token is needed, `undefined` until this is known. */
export const user = signal<Api["Whoami"] | null | undefined>(undefined);
// Drafts, names of secrets and other data of a session must not reach the next user.
let identity: string | undefined;
user.subscribe((current) => {
  if (!current) return;
  const own = JSON.stringify([current.principal, current.scopes, current.namespaces]);
  identity ??= own;
  if (own !== identity) location.reload();
});

/** The last failure that concerns the whole page: the node does not respond, or no majority does. */
export const problem = signal<ApiError | null>(null);

listeners.onResult = (error) => {
  if (error && ["offline", "no_quorum", "not_ready"].includes(error.code)) problem.value = error;
  // Without a majority, many requests still succeed.
  else if (problem.peek()?.code !== "no_quorum") problem.value = null;
  if (error?.status === 401) user.value = null;
};

const hasLeader = computed(() => cluster.value?.leader !== null);

effect(() => {
  listeners.hasMajority = problem.value?.code !== "no_quorum";
  if (listeners.hasMajority && hasLeader.value) return;
  // Fails with the missing nodes. That is a new value of `problem`, which starts the next attempt.
  const findMajority = () => requestWithHeaders("GET", "/v1/schedules", { query: { limit: 1 } }).then(() => (problem.value = null), () => {});
  const timer = setTimeout(findMajority, 1_000);
  return () => clearTimeout(timer);
});

export type Scope = "read" | "operate" | "write" | "admin";

/** Returns true if the user has one of the scopes that include `scope`. */
export function can(scope: Scope): boolean {
  const order = ["read", "operate", "write", "admin"];
  const own = user.value?.scopes.map((name) => order.indexOf(name)) ?? [];
  return Math.max(-1, ...own) >= order.indexOf(scope);
}

/** Returns true if the node has hidden credentials in this part of a response, because the user cannot write them. */
export const hasHidden = (value: unknown) => !can("write") && JSON.stringify(value).includes("***hidden***");

/** Returns true if the token is for some namespaces only. */
export const isBound = () => Boolean(user.value?.namespaces.length);

/** Returns the start of the names that the user can give, such as `shop.`. Empty if all names are allowed. */
export const ownPrefix = () => (isBound() ? `${user.value?.namespaces[0]}.` : "");

/** Returns true if the user can change the secret, calendar, queue, freeze or silence with this name. */
export const owns = (name: string) => !isBound() || Boolean(user.value?.namespaces.some((namespace) => name.startsWith(`${namespace}.`)));

/** Returns why a write with this scope would fail now, or `undefined`. */
export function denied(scope: Scope): string | undefined {
  if (!can(scope)) return `Your token does not have the scope "${scope}"`;
  if (problem.value) return `Read-only: ${problem.value.message}`;
  return hasLeader.value ? undefined : "Read-only: the cluster has no quorum";
}

export async function loadUser(): Promise<void> {
  user.value = await get<Api["Whoami"]>("/v1/whoami").catch(() => user.peek());
}

/** Starts the clock. */
export function start(): void {
  const tick = () => {
    if (!document.hidden) now.value = Date.now();
    setTimeout(tick, 1000 - (Date.now() % 1000));
  };
  tick();
}
