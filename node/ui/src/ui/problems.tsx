/** What is wrong with a schedule, in words. The list and the page of a schedule use the same ones. */

import { type Api, get } from "../api/client";
import { roughly, spoken } from "../format";
import { useLast, useLoad } from "../load";
import { now } from "../state";
import { type Firing, resultOf } from "./firing-table";
import { statusOf } from "./status";
import { lacksWorker, workerProblems } from "./waiting";

type Schedule = Api["Schedule"];

/** In the order in which they are listed. Each is also a filter of the list. */
export const PROBLEMS = ["errored", "waiting", "failing", "missing"] as const;
export type Problem = (typeof PROBLEMS)[number];

/** Returns the first problem of a schedule, if it has one. */
export function problemOf(schedule: Schedule): Problem | undefined {
  const { state, consecutive_failures: failures, failing_workers: workers, missing_since: missing } = schedule.status;
  if (state === "errored") return "errored";
  if (lacksWorker(schedule)) return "waiting";
  if (failures > 0 || workers?.length) return "failing";
  return missing ? "missing" : undefined;
}

/** Returns the newest failed firing of a schedule whose problem is that it fails. */
export function failureOf(schedule: Schedule): Api["LastFiring"] | undefined {
  if (problemOf(schedule) !== "failing") return undefined;
  return schedule.status.recent?.find(({ state }) => statusOf(state) === "failed");
}

/** The reason for a problem. It loads the error of a failed firing. */
export function Reason({ schedule }: { schedule: Schedule }) {
  const { status, expect_success_within: limit } = schedule;
  const id = failureOf(schedule)?.firing;
  const firing = useLoad(id ?? "", async (signal) => (id ? get<Firing>(`/v1/firings/${id}`, {}, signal) : undefined));
  const failure = useLast(firing.data);
  const texts = workerProblems(schedule, 3);
  if (status.state === "errored") texts.unshift(`Cannot be evaluated: ${status.note}`);
  if (problemOf(schedule) === "failing") texts.push((failure && resultOf(failure)) || "The last firing failed");
  if (problemOf(schedule) === "missing") {
    const since = Date.parse(status.last_success_at ?? schedule.created_at);
    texts.push(`No success for ${roughly(now.value - since)}, expected every ${spoken(limit ?? "")}`);
  }
  return <>{texts.join(" · ")}</>;
}
