/** The way of tasks and of the client for schedules to the cluster. */

import { type Client, DEFAULT_TIMEOUT, query, type RequestOptions } from "./client.js";
import { ApiError, hasCode, messageOf } from "./errors.js";
import { Limit, within } from "./wait.js";

/** Answers requests in place of a cluster. */
export type Substitute = (method: string, path: string, body: unknown, options?: RequestOptions) => unknown;

/** Sends requests, but not before a first apply that is in progress has created the schedules. */
export class Connection {
  /** Set in the test mode. */
  substitute: Substitute | undefined;
  #applying: Promise<void> | undefined;
  #hasApplied = false;

  constructor(
    private readonly client: Client,
    private readonly createMissingTasks: (options: RequestOptions) => Promise<unknown>,
  ) {}

  /** Holds back requests until an apply has ended, unless an earlier one has succeeded. */
  holdDuring(apply: Promise<unknown>): void {
    // The caller reports a failure. Without a handler here, it would also end the process as an unhandled rejection.
    if (this.#hasApplied) return void apply.catch(() => {});
    const end = (hasApplied: boolean) => {
      this.#hasApplied ||= hasApplied;
      if (this.#applying === applying) this.#applying = undefined;
    };
    const applying = apply.then(
      () => end(true),
      () => end(false),
    );
    this.#applying = applying;
  }

  /** `limit` is for the wait and the request together. Without it, each has the default timeout. */
  async request<T>(method: string, path: string, body?: unknown, options?: RequestOptions, limit?: Limit): Promise<T> {
    if (this.substitute) return this.substitute(method, path, body, options) as T;
    if (this.#applying) {
      const { timeout = DEFAULT_TIMEOUT } = limit ?? {};
      const detail = `the application could not store its schedules within ${timeout / 1000} s; see its health()`;
      await within(this.#applying, limit?.rest() ?? { timeout }, detail);
    }
    return this.client.request(method, path, body, { ...options, ...limit?.rest() });
  }

  /** Posts changes of timers. If their task does not exist, creates it and repeats the request once. */
  async changeTimers(path: string, json: Buffer, traceparent?: string, limit?: Limit): Promise<{ existed: string[] }> {
    const whole = limit ?? new Limit();
    const options = { headers: { "content-type": "application/json", ...(traceparent && { traceparent }) } };
    try {
      return await this.request("POST", path, json, options, limit);
    } catch (error) {
      if (!hasCode(error, "not_found")) throw error;
      await this.createMissingTasks(whole.rest()).catch((refusal: unknown) => {
        const remedy = `a process must store the task first, with run or apply; this one cannot: ${messageOf(refusal)}`;
        throw new ApiError(error.status, error.code, `${error.detail}: ${remedy}`);
      });
      return this.request("POST", path, json, options, whole);
    }
  }

  /** Returns the items of a list. Requests each page when it is needed. */
  async *items<T>(path: string, parameters: Parameters<typeof query>[0]): AsyncGenerator<T, void> {
    let token: string | undefined;
    do {
      const search = query({ limit: "1000", ...parameters, page_token: token });
      const page = await this.request<{ items: T[]; next_page_token?: string | null }>("GET", path + search);
      yield* page.items;
      token = page.next_page_token ?? undefined;
    } while (token);
  }
}
