/** Sends requests to a cluster. If a node does not respond, the request is repeated on the next one. */

import { randomUUID } from "node:crypto";
import { readFileSync } from "node:fs";
import { readFile } from "node:fs/promises";
import http from "node:http";
import https from "node:https";
import { setTimeout as sleep } from "node:timers/promises";
import { createSecureContext, rootCertificates } from "node:tls";

import { ApiError, type FieldError, UnavailableError } from "./errors.js";
import type { Alternative, Candidates, Probe } from "./health-check.js";
import { Route } from "./route.js";
import { TryLimit } from "./try-limit.js";

/** Milliseconds in which a node answers a command, including the way to the leader. */
export const COMMAND_TIMEOUT = 10_000;
/** Milliseconds for a request and its retries. */
export const DEFAULT_TIMEOUT = 30_000;
const FIRST_DELAY = 100;
/** Maximum milliseconds between two rounds over all nodes. After an outage, a lease has only 10 seconds left. */
export const MAX_DELAY = 2_000;
/** Has the version of this package. */
const USER_AGENT = "campanile-typescript/0.6.0";
/** Codes of errors that pass, for example during an election. */
const TEMPORARY = ["no_quorum", "not_ready", "unknown_outcome", "rate_limited"];
/** The statuses with which a proxy refuses a body, a URL or headers that are too long. */
const SIZE_LIMITS = [413, 414, 431];
/** The key of a method that is not for applications. */
export const CREDENTIALS = Symbol("credentials");
/** The key of an internal option, with which a client reads its token and certificates only at its first request. */
export const LAZY = Symbol("lazy");
/** The key of an internal option of a request: a function that gets the headers of the successful response. */
export const ON_HEADERS = Symbol("onHeaders");
/** The key of an internal option of a request: a `TryLimit` that replaces `nodeTimeout`. */
export const TRY_LIMIT = Symbol("tryLimit");
/**
 * The key of an internal option of a request, which makes a rejected token an outage. Its function gets the error with
 * which such an outage begins.
 */
export const ON_REJECTED_TOKEN = Symbol("onRejectedToken");
/**
 * The key of an internal option of a request, with which it tries each node once, and neither begins nor ends an outage.
 * Its success does not direct other requests to its node, which may respond without a quorum.
 */
export const BACKGROUND = Symbol("background");

export interface ClientOptions {
  /**
   * Addresses of the nodes, such as `http://node1:7700`. The default is the environment variable `CAMPANILE_ENDPOINT`,
   * a list with commas, or else `http://127.0.0.1:7700`.
   */
  readonly endpoints?: readonly string[];
  /**
   * Token of the cluster. The default is the content of the file that `CAMPANILE_TOKEN_FILE` names. The client reads
   * the file again if the cluster rejects the token.
   */
  readonly token?: string;
  /**
   * Options for `https`, such as `ca`. By default, the client trusts the certificate authorities of Node.js and those in
   * the file that `CAMPANILE_CA_FILE` names. `CAMPANILE_CERT_FILE` and `CAMPANILE_KEY_FILE` name the client certificate,
   * if the cluster requires one.
   */
  readonly tls?: https.AgentOptions;
}

export interface RequestOptions {
  /** Maximum milliseconds for the request and its retries. The default is 30,000. */
  readonly timeout?: number;
  /** Maximum milliseconds to wait for one node. The default is 10,000. */
  readonly nodeTimeout?: number;
  /**
   * Key with which the cluster executes a repeated request only once. All retries have the same key. The default is a
   * random key for each write. `null` sends none, for requests that can be executed twice.
   */
  readonly idempotencyKey?: string | null;
  /** Ends the request and its retries. */
  readonly signal?: AbortSignal;
  /** Further headers, with names in lower case, such as `if-match`. */
  readonly headers?: Readonly<Record<string, string>>;
}

export interface InternalOptions extends RequestOptions {
  readonly [BACKGROUND]?: boolean;
  readonly [TRY_LIMIT]?: TryLimit;
  readonly [ON_HEADERS]?: (headers: http.IncomingHttpHeaders) => void;
  readonly [ON_REJECTED_TOKEN]?: (error: ApiError) => void;
}

/** What a worker needs of a client. */
export type Requester = Pick<Client, "request" | "outage">;

/** A time in which no node has processed a request. */
export interface Outage {
  /** When all nodes had failed for the first time, as `performance.now()`. */
  readonly since: number;
  /** The last failure of each node. */
  readonly detail: string;
}

/** An endpoint, and the addresses that its name had at the last lookup. */
export interface Target {
  readonly url: string;
  readonly addresses: readonly string[];
}

/** Client for the HTTP API of a cluster. */
export class Client {
  readonly #endpoints: readonly string[];
  readonly #tokenFile: string | undefined;
  readonly #options: ClientOptions;
  #loaded: Credentials | undefined;
  /** Is empty until the certificates are read. */
  #states: readonly EndpointState[] = [];
  /** Index of the endpoint that responded last. Requests start with it. */
  #preferred = 0;
  #outage: Outage | undefined;
  /** True while a worker waits for a valid token, until the token changes or a node accepts it. */
  #isTokenRejected = false;

  constructor(options: ClientOptions = {}) {
    const endpoints = options.endpoints ?? (process.env.CAMPANILE_ENDPOINT || "http://127.0.0.1:7700").split(",");
    if (!Array.isArray(endpoints)) throw new TypeError('endpoints must be a list, such as ["http://node1:7700"]');
    if (endpoints.length === 0) throw new TypeError("the list of endpoints is empty");
    this.#endpoints = endpoints.map(parseEndpoint);
    this.#tokenFile = options.token == null ? process.env.CAMPANILE_TOKEN_FILE : undefined;
    this.#options = options;
    if (!(LAZY in options)) this.#credentials();
  }

  /** Set after a request has failed on all nodes, until a node answers one. */
  get outage(): Outage | undefined {
    return this.#outage;
  }

  /** Returns what another thread needs to send requests. */
  [CREDENTIALS](): { targets: readonly Target[]; tls: https.AgentOptions; token: string } {
    const { tls, token } = this.#credentials();
    return { targets: this.#states.map(({ url, route }) => ({ url, addresses: route.knownAddresses() })), tls, token };
  }

  /**
   * Sends a request and returns the body of the response. Retries until a node responds. The body is sent as JSON, or
   * as it is if it has bytes.
   *
   * Throws `ApiError` if the cluster rejects the request, and `UnavailableError` if no node can process it in time.
   */
  async request<T = unknown>(method: string, path: string, body?: unknown, options: RequestOptions = {}): Promise<T> {
    const { timeout = DEFAULT_TIMEOUT, nodeTimeout = COMMAND_TIMEOUT, signal } = options;
    const key = options.idempotencyKey === undefined && method !== "GET" ? randomUUID() : options.idempotencyKey;
    const headers: Record<string, string> = { "content-type": "application/json", "user-agent": USER_AGENT };
    if (key) headers["idempotency-key"] = key;
    if (body instanceof Uint8Array) headers["content-type"] = "application/octet-stream";
    const content = body === undefined || body instanceof Uint8Array ? body : JSON.stringify(body);
    this.#credentials();
    const call = { method, path, headers: { ...headers, ...options.headers }, content };
    const limit = (options as InternalOptions)[TRY_LIMIT] ?? new TryLimit(nodeTimeout);
    const isBackground = (options as InternalOptions)[BACKGROUND];
    const until = performance.now() + timeout;
    const failures = new Map<string, string>();
    const details = () => Array.from(failures, ([endpoint, message]) => `${endpoint}: ${message}`).join("; ");
    for (let count = 0, index = this.#preferred, delay = FIRST_DELAY; ; count += 1) {
      const endpoint = this.#states[index] as EndpointState;
      const { route } = endpoint;
      const remaining = until - performance.now();
      if (remaining <= 0) break;
      limit.triedAt = performance.now();
      // A long poll that began before the revocation can still succeed, and `/readyz` needs no token.
      const testsToken = this.#isTokenRejected && path.startsWith("/v1/");
      try {
        const response = await this.#sendWithToken(index, route, call, Math.min(limit.current, remaining), signal);
        const result = read(endpoint, method, response);
        if (isBackground) return result as T;
        this.#preferred = index;
        if (testsToken) this.#isTokenRejected = false;
        if (!this.#isTokenRejected) this.#outage = undefined;
        (options as InternalOptions)[ON_HEADERS]?.(response.headers);
        return result as T;
      } catch (thrown) {
        const error = isBackground ? thrown : (this.#asOutage(thrown, options) ?? thrown);
        if (error instanceof ApiError && !this.#isTokenRejected && !isBackground) this.#outage = undefined;
        if (!(error instanceof TemporaryError)) throw error;
        // The failure of a try that the time limit cut short says less than the one before.
        if (remaining >= limit.current || !failures.has(endpoint.url)) failures.set(endpoint.url, error.message);
        if (error instanceof TryTimeout) limit.hasTimedOut = true;
        const next = error.replacement ?? (index + 1) % this.#endpoints.length;
        // Later requests start with another node, unless one has already succeeded.
        if (this.#preferred === index) this.#preferred = next;
        index = next;
        const [nextAddress] = route.alternatives();
        if (nextAddress) replaceRoute(endpoint, route, nextAddress);
      }
      if ((count + 1) % this.#endpoints.length === 0) {
        if (isBackground) break;
        limit.endRound();
        this.#outage = { since: this.#outage?.since ?? performance.now(), detail: details() };
        // A random part, so that many workers do not retry at the same moment.
        const wait = delay * (0.5 + Math.random() / 2);
        const left = Math.max(0, until - performance.now());
        await sleep(Math.min(wait, left), undefined, signal && { signal });
        if (left <= wait) break;
        delay = Math.min(delay * 2, MAX_DELAY);
      }
    }
    limit.endRound();
    throw new UnavailableError(`no node processed the request within ${seconds(timeout)} (${details()})`);
  }

  /** Returns a temporary error in place of a rejected token, if the request waits for a valid one. */
  #asOutage(error: unknown, { [ON_REJECTED_TOKEN]: onRejected }: InternalOptions): TemporaryError | undefined {
    if (!(onRejected && error instanceof ApiError && error.status === 401)) return undefined;
    if (!this.#isTokenRejected) onRejected(error);
    this.#isTokenRejected = true;
    return new TemporaryError(error.message);
  }

  /** Returns the token and the certificates. The first call reads their files, and throws if one is missing. */
  #credentials(): Credentials {
    if (this.#loaded) return this.#loaded;
    const tls = this.#options.tls ?? tlsOfEnvironment();
    const usesTls = this.#endpoints.some((endpoint) => endpoint.startsWith("https:"));
    const agentOptions = usesTls ? withSecureContext(tls) : {};
    const token = this.#tokenFile ? tokenOf(readFileSync(this.#tokenFile, "utf8")) : (this.#options.token ?? "").trim();
    this.#states = this.#endpoints.map((url) => ({ url, route: new Route(url, agentOptions), hasIdentified: false }));
    this.#loaded = { tls, token };
    return this.#loaded;
  }

  /** Sends a request to one node. Repeats it if the node rejects the token, and the file has another one. */
  async #sendWithToken(
    index: number,
    route: Route,
    call: Call,
    timeout: number,
    signal?: AbortSignal,
  ): Promise<Response> {
    const credentials = this.#credentials();
    const { token } = credentials;
    const headers = { ...call.headers, ...(token && { authorization: `Bearer ${token}` }) };
    const candidates = { own: probe(route), alternatives: () => this.#alternatives(index, route) };
    const response = await send(route, candidates, { ...call, headers }, timeout, signal);
    if (response.status === 401 && this.#tokenFile) {
      credentials.token = tokenOf(await readFile(this.#tokenFile, "utf8").catch(() => "")) || credentials.token;
      if (credentials.token !== token) {
        this.#isTokenRejected = false;
        return this.#sendWithToken(index, route, call, timeout, signal);
      }
    }
    return response;
  }

  /** Returns the other endpoints, and the other addresses of this one. */
  #alternatives(index: number, own: Route): Alternative[] {
    const endpoint = this.#states[index] as EndpointState;
    const endpoints = this.#states.map(({ route }, index) => ({ index, probe: probe(route) }));
    const addresses = own.alternatives().map((route) => ({
      index,
      probe: probe(route),
      conclude: (isChosen: boolean) => (isChosen ? replaceRoute(endpoint, own, route) : route.retire()),
    }));
    const all = [...endpoints.filter((other) => other.index !== index), ...addresses];
    // A single address can be a load balancer, so it is its own alternative.
    return all.length > 0 ? all : endpoints;
  }
}

/** Returns the milliseconds for a request at a shutdown, which must not wait for a cluster that is away. */
export function shutdownTimeout({ outage }: Requester): number {
  return outage ? 200 : 2_000;
}

/** Escapes a name for a path. Throws for one that has no escape, and would select another route. */
export function pathSegment(name: string): string {
  if (["", ".", ".."].includes(name)) throw new TypeError(`the name "${name}" cannot be part of a URL`);
  return encodeURIComponent(name);
}

/** Returns the query of a path with its `?`, or an empty text. A list repeats its parameter. */
export function query(parameters: Readonly<Record<string, string | readonly string[] | undefined>>): string {
  const pairs = Object.entries(parameters).flatMap(([name, values = []]) =>
    [values].flat().map((value) => `${name}=${encodeURIComponent(value)}`),
  );
  return pairs.length > 0 ? `?${pairs.join("&")}` : "";
}

/** A retry can succeed. */
class TemporaryError extends Error {
  /** `replacement` is the index of an endpoint that is known to be ready. */
  constructor(
    message: string,
    readonly replacement?: number,
  ) {
    super(message);
  }
}

/** A node has not responded within the time limit. */
class TryTimeout extends TemporaryError {}

/** What a client has learned about an endpoint. */
interface EndpointState {
  readonly url: string;
  route: Route;
  /** True after an identified response. A proxy can remove the header, so its absence counts only then. */
  hasIdentified: boolean;
}

interface Response {
  readonly status: number;
  readonly text: string;
  readonly headers: http.IncomingHttpHeaders;
  /** True if it has the header that every response of a running node has. */
  readonly isIdentified: boolean;
}

interface Problem {
  readonly code?: string;
  readonly detail?: string;
  readonly title?: string;
  readonly errors?: FieldError[];
  /** True for a limit that waiting does not lift. */
  readonly lasting?: boolean;
}

interface Credentials {
  readonly tls: https.AgentOptions;
  token: string;
}

interface Call {
  readonly method: string;
  readonly path: string;
  readonly headers: Record<string, string>;
  readonly content: string | Uint8Array | undefined;
}

/** Moves an endpoint to another address, unless another request has already left the route that has failed. */
function replaceRoute(endpoint: EndpointState, failed: Route, other: Route): void {
  if (endpoint.route === failed) {
    endpoint.route = other;
    failed.retire();
  } else {
    other.retire();
  }
}

/** Sends a request to one node. Throws `TemporaryError` if there is no response. */
async function send(
  route: Route,
  candidates: Candidates,
  call: Call,
  timeout: number,
  signal?: AbortSignal,
): Promise<Response> {
  signal?.throwIfAborted();
  const limit = new AbortController();
  const abort = () => limit.abort(signal?.reason);
  signal?.addEventListener("abort", abort, { once: true });
  const timer = setTimeout(() => limit.abort(new TryTimeout(`no response within ${seconds(timeout)}`)), timeout);
  const unwatch = route.health.watch(candidates, (ready) =>
    limit.abort(new TemporaryError("it failed a health check", ready)),
  );
  try {
    return await exchange(route, call, limit.signal);
  } catch (error) {
    signal?.throwIfAborted();
    if (error instanceof TemporaryError) throw error;
    // The connection was refused, reset or timed out.
    const { message, code } = error as NodeJS.ErrnoException;
    throw new TemporaryError(message || code || String(error));
  } finally {
    clearTimeout(timer);
    unwatch();
    signal?.removeEventListener("abort", abort);
  }
}

function probe(route: Route): Probe {
  const call = { method: "GET", path: "/readyz?for=clients", headers: { "user-agent": USER_AGENT } };
  return async (signal) => {
    const { text } = await exchange(route, { ...call, content: undefined }, signal);
    if (text !== "ok\n") throw new Error(`${route.url} is not ready`);
  };
}

/**
 * Sends a request and reads the whole response. `fetch` cannot do this: it has no options for certificates. Redirects
 * are not followed, so that the token is sent only to the endpoints.
 */
function exchange(route: Route, call: Call, signal: AbortSignal): Promise<Response> {
  const { method, path, headers, content } = call;
  return new Promise((resolve, reject) => {
    const isEncrypted = route.url.startsWith("https:");
    const options = { method, headers, agent: route.agent };
    const request = (isEncrypted ? https : http).request(route.url + path, options, (response) => {
      route.recordResponse(response.socket.remoteAddress);
      const chunks: Buffer[] = [];
      response.on("data", (chunk: Buffer) => chunks.push(chunk));
      response.on("error", reject);
      response.on("end", () => {
        const isIdentified = "campanile-applied-index" in response.headers;
        const text = Buffer.concat(chunks).toString("utf8");
        resolve({ status: response.statusCode ?? 0, text, headers: response.headers, isIdentified });
      });
    });
    request.on("error", reject);
    const abort = () => {
      reject(signal.reason);
      request.destroy();
    };
    signal.addEventListener("abort", abort, { once: true });
    request.on("close", () => signal.removeEventListener("abort", abort));
    request.end(content);
  });
}

/** Reads the certificates that the environment names. */
function tlsOfEnvironment(): https.AgentOptions {
  const { CAMPANILE_CA_FILE: ca, CAMPANILE_CERT_FILE: cert, CAMPANILE_KEY_FILE: key } = process.env;
  return {
    ...(ca && { ca: [...rootCertificates, readFileSync(ca)] }),
    ...(cert && key && { cert: readFileSync(cert), key: readFileSync(key) }),
  };
}

/** Parses the certificates once. Otherwise each attempt to connect parses them, and blocks the event loop. */
function withSecureContext(options: https.AgentOptions): https.AgentOptions {
  // An agent would copy these into the name of its pool, for each request.
  const { ca: _ca, cert: _cert, key: _key, pfx: _pfx, crl: _crl, ...rest } = options;
  return { ...rest, secureContext: options.secureContext ?? createSecureContext(options) };
}

/** Returns the body of a success. Throws `ApiError` for a rejection, and `TemporaryError` if a retry can help. */
function read(endpoint: EndpointState, method: string, response: Response): unknown {
  const { status, text, isIdentified } = response;
  endpoint.hasIdentified ||= isIdentified;
  let body: unknown;
  try {
    body = text === "" ? null : JSON.parse(text);
  } catch {
    body = undefined;
  }
  // HTTP itself does not show this if a proxy ends a body by closing the connection, or passes on a part of a response.
  if ((text === "" || body === undefined) && mustHaveJson(method, response)) {
    throw new TemporaryError("the response is incomplete");
  }
  if (status >= 200 && status < 300 && body !== undefined && (isIdentified || !endpoint.hasIdentified)) return body;
  const problem = ((status >= 400 && body) || {}) as Problem;
  // API gateways have codes too, such as `NotFound` or 404.
  if (!isIdentified && !/^[a-z_]+$/.test(problem.code ?? "")) {
    if (!SIZE_LIMITS.includes(status)) throw new TemporaryError(`HTTP ${status}, which is not from a Campanile node`);
    const cause = `the request exceeds a size limit of a proxy at ${endpoint.url} (HTTP ${status})`;
    const setting = status === 413 ? "client_max_body_size" : "large_client_header_buffers";
    throw new ApiError(status, "unexpected_response", `${cause}; raise that limit, such as ${setting} in nginx`);
  }
  const detail = problem.detail || problem.title || `unexpected response from ${endpoint.url} (HTTP ${status})`;
  const isTemporary = status >= 500 || status === 429 || TEMPORARY.includes(problem.code ?? "");
  if (isTemporary && !problem.lasting) throw new TemporaryError(detail);
  throw new ApiError(status, problem.code ?? "unexpected_response", detail, problem.errors);
}

function mustHaveJson(method: string, { status, headers, isIdentified }: Response): boolean {
  if (method.toUpperCase() === "HEAD" || status === 204 || status === 304) return false;
  const type = headers["content-type"];
  // A node names the type of each result, so without one the headers are incomplete.
  if (!type) return status === 200 && isIdentified;
  return /^application\/(problem\+)?json(;|$)/.test(type);
}

function seconds(millis: number): string {
  return `${(millis / 1000).toFixed(1)} s`;
}

/** Accepts `node1:7700` for `http://node1:7700`, as the command line does. */
function parseEndpoint(text: string): string {
  const url = text.includes("://") ? text.trim() : `http://${text.trim()}`;
  if (!URL.canParse(url)) throw new TypeError(`"${text}" is not an address; use one such as http://node1:7700`);
  if (new URL(url).username !== "") throw new TypeError("an endpoint contains a user name; use the option `token`");
  return url.replace(/\/+$/, "");
}

/** Returns the token in the text of a file. `trim` also removes a byte order mark. */
function tokenOf(text: string): string {
  const token = text.trim();
  if (/^[ -~]*$/.test(token)) return token;
  const detail = "the token file is not one line of ASCII; if its encoding is UTF-16, save it as UTF-8";
  throw new ApiError(401, "unauthenticated", detail);
}
