/** Requests to the API of the node that serves this page. The session cookie authenticates them. */

import { signal } from "@preact/signals";
import { parse } from "./json";
import type { components } from "./schema";

/** The JSON types of the API, by their names in the OpenAPI document. */
export type Api = components["schemas"];

/** An error response, or a request without a response (`code` is then `offline`). */
export class ApiError extends Error {
  constructor(
    readonly status: number,
    readonly code: string,
    detail: string,
    /** Errors in the body, each with its position as a JSON pointer. */
    readonly errors: Api["FieldError"][] = [],
    readonly missingNodes: string[] = [],
  ) {
    super(detail);
  }

  /** True if the same request can succeed later. */
  get isTemporary(): boolean {
    return this.code === "offline" || this.status === 429 || this.status >= 500;
  }
}

/** Returns the URL of a path of the API. A proxy can serve the page and the API below a prefix. */
export function urlOf(path: string): string {
  // A URL cannot escape these names. The browser would resolve them, and so address another resource.
  const dots = path.split("/").find((name) => /^(\.|%2e){1,2}$/i.test(name));
  if (dots) throw new ApiError(422, "invalid", `The name "${dots}" cannot be part of a URL.`);
  return new URL(`.${path}`, location.href).href;
}

type Query = Record<string, string | number | boolean | string[] | null | undefined>;

interface Options {
  query?: Query;
  body?: unknown;
  headers?: Record<string, string>;
  signal?: AbortSignal;
  /** Completes the request even if the page closes. */
  keepalive?: boolean;
}

/** `onResult` is called after each response that the node accepted, and after each failure. The shell shows the state. */
export const listeners: { onResult?: (error: ApiError | null) => void; hasMajority: boolean } = { hasMajority: true };

/** These routes respond without a quorum, or not at all, and reject the parameter `consistency`. */
const WITHOUT_CONSISTENCY = /^\/v1\/(cluster|hosts|session|verify|whoami|workers)\b/;

/** Returns the data of the cluster. Without a majority, it returns that of the node, which can be old. */
export async function get<T>(path: string, query?: Query, signal?: AbortSignal): Promise<T> {
  if (WITHOUT_CONSISTENCY.test(path)) return request<T>("GET", path, { query, signal });
  if (listeners.hasMajority) {
    try {
      return await request<T>("GET", path, { query, signal });
    } catch (error) {
      if (!(error instanceof ApiError && error.code === "no_quorum")) throw error;
    }
  }
  return request<T>("GET", path, { query: { ...query, consistency: "stale" }, signal });
}

export interface PageOf<T> {
  items: T[];
  next_page_token?: string | null;
}

/** Loads the pages of a list until `isEnough` or the last page, at most `max` pages. */
export async function getPages<T>(
  path: string,
  query: Query,
  signal: AbortSignal | undefined,
  max: number,
  isEnough = (_: T[]) => false,
): Promise<PageOf<T>> {
  const all: PageOf<T> = { items: [] };
  for (let page = 0; page < max; page++) {
    const { items, next_page_token } = await get<PageOf<T>>(
      path,
      { limit: 1_000, ...query, page_token: all.next_page_token },
      signal,
    );
    all.items.push(...items);
    all.next_page_token = next_page_token;
    if (!next_page_token || isEnough(all.items)) break;
  }
  return all;
}

/** Sends a write. A retry after a lost response has the same key, so it takes effect once. */
export async function send<T = void>(
  method: "POST" | "PUT" | "PATCH" | "DELETE",
  path: string,
  options: Options = {},
): Promise<T> {
  const headers = { "Idempotency-Key": crypto.randomUUID?.() ?? randomKey(), ...options.headers };
  try {
    return await request<T>(method, path, { ...options, headers });
  } catch (error) {
    if (!(error instanceof ApiError) || error.code !== "offline") throw error;
    return request<T>(method, path, { ...options, headers });
  }
}

/** `crypto.randomUUID` exists only on pages with HTTPS or from localhost. */
function randomKey(): string {
  return [...crypto.getRandomValues(new Uint8Array(16))].map((byte) => byte.toString(16).padStart(2, "0")).join("");
}

/** Why the user must sign in again. `undefined` if the user is signed in, or has not been. */
export const renewalFailure = signal<ApiError | undefined>(undefined);

/** Counts the renewals, so that a request can tell whether there has been one since it was sent. */
let renewals = 0;
let renewal: Promise<void> | undefined;
let wasSignedIn = false;

/** A request that also returns the response headers, for entity tags. Renews an expired session, and tries again. */
export async function requestWithHeaders<T>(
  method: string,
  path: string,
  options: Options = {},
): Promise<[T, Headers]> {
  const once = () => exchange<T>(method, path, options);
  try {
    const result = await (path.startsWith("/v1/session") ? withCookies(once) : withRenewal(once));
    // A user who signs out needs no reason.
    if (method === "DELETE" && path === "/v1/session") wasSignedIn = false;
    listeners.onResult?.(null);
    return result;
  } catch (error) {
    if (error instanceof ApiError) listeners.onResult?.(error);
    throw error;
  }
}

/** Changes the cookies in one tab at a time, because a refresh token works once. Only HTTPS and localhost have locks. */
async function withCookies<T>(change: () => Promise<T>): Promise<T> {
  return navigator.locks ? await navigator.locks.request("campanile.session", change) : change();
}

async function withRenewal<T>(once: () => Promise<T>): Promise<T> {
  const before = renewals;
  const result = await once().catch(async (rejected) => {
    if (!(rejected instanceof ApiError) || rejected.status !== 401) throw rejected;
    if (renewals === before) {
      renewal ??= renew(rejected).finally(() => {
        renewal = undefined;
      });
      await renewal;
    }
    return once();
  });
  wasSignedIn = true;
  renewalFailure.value = undefined;
  return result;
}

/** If the issuer does not respond, this fails with `rejected` too, so that the user can enter a token. */
async function renew(rejected: ApiError): Promise<void> {
  try {
    await withCookies(() => exchange("POST", "/v1/session/refresh", { body: {}, keepalive: true }));
    renewals++;
  } catch (error) {
    if (!(error instanceof ApiError) || error.code === "offline") throw error;
    if (wasSignedIn || error.status !== 401) renewalFailure.value = error;
    throw rejected;
  }
}

async function exchange<T>(method: string, path: string, options: Options): Promise<[T, Headers]> {
  const { query, body, signal, keepalive } = options;
  const headers: Record<string, string> = { Accept: "application/json", ...options.headers };
  if (body !== undefined)
    headers["Content-Type"] ??= method === "PATCH" ? "application/merge-patch+json" : "application/json";
  const url = urlOf(path) + queryText(query);
  let response: Response;
  let text: string;
  try {
    response = await fetch(url, {
      method,
      headers,
      body: body === undefined ? undefined : JSON.stringify(body),
      signal: signal ?? AbortSignal.timeout(60_000),
      credentials: "same-origin",
      keepalive,
    });
    text = await response.text();
  } catch (error) {
    if (signal?.aborted) throw error;
    throw new ApiError(0, "offline", "This node is not responding.");
  }
  const json = text && response.headers.get("Content-Type")?.includes("json") ? parse(text) : text;
  if (response.ok) return [json as T, response.headers];
  const { code = "internal", detail = response.statusText, errors, missing_nodes } = Object(json);
  throw new ApiError(response.status, code, detail, errors, missing_nodes);
}

async function request<T>(method: string, path: string, options: Options): Promise<T> {
  return (await requestWithHeaders<T>(method, path, options))[0];
}

function queryText(query: Query = {}): string {
  const search = new URLSearchParams();
  for (const [name, value] of Object.entries(query)) {
    if (value === undefined || value === null || value === "") continue;
    for (const one of Array.isArray(value) ? value : [value]) search.append(name, String(one));
  }
  const text = search.toString();
  return text && `?${text}`;
}
