/** The schedules that match the filters, loaded page by page, and kept current by the ledger. */

import { type Signal, signal } from "@preact/signals";
import { type Api, ApiError, get } from "../../api/client";
import type { LedgerRow } from "../../api/live";
import { nameOf, pathOf } from "../../api/names";
import { isUnhealthy } from "../../ui/health";

export type Schedule = Api["Schedule"];
export type Query = Record<string, string | string[] | null>;

/** A schedule with a fixed place in the list. */
export interface Row {
  name: string;
  schedule: Signal<Schedule>;
}

const FIRST_PAGE = 40;
const PAGE = 200;
/** Maximum number of schedules that are loaded again per second. */
const REFRESHED = 8;

export class ScheduleList {
  readonly rows = signal<readonly Row[]>([]);
  readonly isComplete = signal(false);
  readonly error = signal<ApiError | undefined>(undefined);
  readonly #byUid = new Map<string, Row>();
  readonly #changed = new Set<Row>();
  readonly #abort = new AbortController();
  /** The rest of each query, in order. */
  readonly #queries: { query: Query; first?: Promise<Api["Page_Schedule"]>; token?: string }[];
  readonly #isWanted: (schedule: Schedule) => boolean;
  #loading: Promise<void> | undefined;
  #wanted = 0;

  /** Lists the results of several queries, each schedule once. Their first pages are requested at the same time. */
  constructor(queries: Query[], isWanted: (schedule: Schedule) => boolean) {
    this.#queries = queries.map((query) => ({ query, first: this.#page(query, FIRST_PAGE) }));
    this.#isWanted = isWanted;
  }

  #page(query: Query, limit: number, token?: string) {
    const page = get<Api["Page_Schedule"]>("/v1/schedules", { ...query, recent: true, limit, page_token: token }, this.#abort.signal);
    page.catch(() => {}); // `load` reports it.
    return page;
  }

  /** Loads pages until the list has `length` rows, or all. Also tries again after an error. */
  load(length: number): Promise<void> {
    this.#wanted = Math.max(this.#wanted, length);
    this.#loading ??= this.#load().finally(() => (this.#loading = undefined));
    return this.#loading;
  }

  async #load() {
    try {
      while (this.#queries[0] && this.rows.peek().length < this.#wanted) {
        const current = this.#queries[0];
        const page = current.first ?? this.#page(current.query, PAGE, current.token);
        delete current.first;
        const { items, next_page_token: token } = await page;
        if (token) current.token = token;
        else this.#queries.shift();
        const fresh = items.filter((schedule) => !this.#byUid.has(schedule.uid) && this.#isWanted(schedule)).map((schedule) => ({ name: nameOf(schedule), schedule: signal(schedule) }));
        for (const row of fresh) this.#byUid.set(row.schedule.value.uid, row);
        this.rows.value = [...this.rows.value, ...fresh];
      }
      this.isComplete.value = this.#queries.length === 0;
      this.error.value = undefined;
    } catch (error) {
      if (error instanceof ApiError) this.error.value = error;
    }
  }

  close() {
    this.#abort.abort();
  }

  /** Returns true if an event is about a schedule that is loaded. */
  has = (event: LedgerRow) => "uid" in event && this.#byUid.has(event.uid);

  /** Returns the row that a ledger row is about, and loads its schedule again when it is visible. */
  apply(event: LedgerRow): Row | undefined {
    const row = "uid" in event ? this.#byUid.get(event.uid) : undefined;
    if (row) this.#changed.add(row);
    if (row && event.type === "defined") row.name = event.schedule;
    if (/^(maintenance|queue|restore)_/.test(event.type)) this.invalidate();
    return row;
  }

  /** Loads each schedule again when it is visible. */
  invalidate() {
    for (const row of this.#byUid.values()) this.#changed.add(row);
  }

  /** Updates the rows with the schedules that are unhealthy now. Health changes without a row in the ledger. */
  applyProblems(schedules: Schedule[], hasMore: boolean) {
    const current = new Map(schedules.map((schedule) => [schedule.uid, schedule]));
    for (const [uid, row] of this.#byUid) {
      const schedule = current.get(uid);
      if (schedule) row.schedule.value = schedule;
      else if (hasMore || isUnhealthy(row.schedule.peek())) this.#changed.add(row);
    }
  }

  /** Loads changed schedules again. Their place does not change. */
  async refresh(visible: ReadonlySet<string>) {
    const rows = [...this.#changed].filter((row) => visible.has(row.name)).slice(0, REFRESHED);
    await Promise.all(
      rows.map(async (row) => {
        this.#changed.delete(row);
        try {
          const schedule = await get<Schedule>(pathOf(row.name), { consistency: "stale", recent: true }, this.#abort.signal);
          // Another schedule with the same name has another uid.
          if (schedule.uid === row.schedule.value.uid) row.schedule.value = schedule;
        } catch (error) {
          if (error instanceof ApiError && error.status === 404) {
            const { status, ...rest } = row.schedule.value;
            row.schedule.value = { ...rest, status: { ...status, state: "deleted", health: null, next: [], timers: null } };
          }
        }
      }),
    );
  }
}
