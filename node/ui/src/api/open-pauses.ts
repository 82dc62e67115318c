/** The scheduled times in pauses that have not ended. The ledger gets a row for them only at the end of the pause. */

import { type Api, ApiError, get } from "./client";

type Schedule = Api["Schedule"];

/** The times that a paused schedule has not run. */
export interface OpenPause {
  schedule: string;
  count: number;
  first: string;
  /** `undefined` if there are more times than were counted. */
  last: string | undefined;
}

export interface OpenPauses {
  items: OpenPause[];
  total: number;
  /** False if there can be more than `total`. */
  isComplete: boolean;
}

interface Filter {
  schedule?: string | null;
  namespace?: string | null;
  after?: string | null;
  before?: string | null;
}

/** Maximum number of schedules that are counted. Each needs its own request. */
const SCHEDULES = 50;
/** The numbers of times that are requested. The second request is only for a schedule that has more. */
const COUNTS = [30, 1_000];

export async function loadOpenPauses(filter: Filter, signal: AbortSignal): Promise<OpenPauses> {
  const { items: paused, next_page_token: hasMore } = await pausedSchedules(filter, signal);
  const items: OpenPause[] = [];
  // One after another, so that the other requests of the page do not wait for a connection.
  for (const schedule of paused) {
    const pause = await timesOf(schedule, filter, signal).catch(ifDeleted);
    if (pause) items.push(pause);
  }
  const total = items.reduce((sum, { count }) => sum + count, 0);
  return { items, total, isComplete: !hasMore && items.every(({ last }) => last) };
}

async function pausedSchedules({ schedule, namespace }: Filter, signal: AbortSignal) {
  if (!schedule) {
    return get<Api["Page_Schedule"]>("/v1/schedules", { state: "paused", namespace, limit: SCHEDULES }, signal);
  }
  const found = await get<Schedule>(`/v1/schedules/${schedule}`, {}, signal).catch(ifDeleted);
  return { items: found?.status.state === "paused" ? [found] : [], next_page_token: null };
}

/** The watermark of a paused schedule stays at its last decided time. */
async function timesOf({ namespace, name, status }: Schedule, filter: Filter, signal: AbortSignal) {
  const schedule = `${namespace}/${name}`;
  const after =
    filter.after && Date.parse(filter.after) > Date.parse(status.watermark) ? filter.after : status.watermark;
  const end = Math.min(Date.now(), filter.before ? Date.parse(filter.before) : Infinity);
  let pause: OpenPause | undefined;
  for (const count of COUNTS) {
    const { items } = await get<Api["UpcomingRuns"]>(`/v1/schedules/${schedule}/next`, { after, count }, signal);
    const times = items.map(({ scheduled_at }) => scheduled_at).filter((at) => Date.parse(at) < end);
    if (!times[0]) break;
    pause = { schedule, count: times.length, first: times[0], last: times.length < count ? times.at(-1) : undefined };
    if (pause.last) break;
  }
  return pause;
}

function ifDeleted(error: unknown): undefined {
  if (!(error instanceof ApiError && error.status === 404)) throw error;
}
