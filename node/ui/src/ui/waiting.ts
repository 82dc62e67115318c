/** Texts about firings that have not started, and about workers that are away or fail. All pages use the same ones. */

import type { Api } from "../api/client";
import { firstOf, roughly } from "../format";
import { now } from "../state";

type Schedule = Api["Schedule"];

/** `Waiting 7 h, no worker for queue gpu`. */
export const waitingText = (ms: number, reason: string | null | undefined) =>
  `Waiting ${roughly(ms)}${reason ? `, ${reason}` : ""}`;

/** Returns a sentence for each problem with the workers of a schedule. Each names at most `most` workers. */
export function workerProblems({ status }: Schedule, most = Infinity): string[] {
  const { waiting_since: since, waiting_reason: reason, away_workers: away, failing_workers: failing } = status;
  const problems: string[] = [];
  if (since) problems.push(waitingText(now.value - Date.parse(since), reason));
  // The reason for the wait can have said it.
  const isSaid = away?.length === 1 && reason === `worker ${away[0]} is away`;
  if (away?.length && !isSaid)
    problems.push(away.length > 1 ? `Workers ${firstOf(away, most)} are away` : `Worker ${away[0]} is away`);
  if (failing?.length) problems.push(`Fails on ${firstOf(failing, most)}`);
  return problems;
}
