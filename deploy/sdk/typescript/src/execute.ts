/** Calls the function of a job, and turns its result into a report. */

import { inspect } from "node:util";

import type { StoreCheckpoint } from "./checkpoint.js";
import { withOutput } from "./console.js";
import { durationText } from "./duration.js";
import { messageOf } from "./errors.js";
import { Job, JobStopped, type Logger, logThrown, PermanentError, Refusal, RetryError } from "./job.js";
import type { LazyAbort } from "./lazy-abort.js";
import type { LeasedFiring } from "./lease.js";
import type { JobOutput } from "./output.js";
import { inSpan } from "./tracing.js";

/** Runs a job. What it returns is added to the output: a text as it is, and other values as JSON. */
export type JobHandler<Payload = unknown> = (job: Job<Payload>) => unknown;

export interface Report {
  outcome: "succeeded" | "failed" | "retry" | "cancelled" | "timed_out";
  error?: string;
  retry_after?: string;
  /** No function of the application has started. */
  refused?: true;
}

/** Never rejects, whatever the function throws. */
export async function execute(
  handler: JobHandler,
  leased: LeasedFiring,
  stop: LazyAbort,
  output: JobOutput,
  logger: Logger,
  store: StoreCheckpoint,
): Promise<Report> {
  const job = new Job(leased, stop, output, logger, store);
  if (isShutdown(stop)) return { ...failure(stop.reason, job, output, logger), refused: true };
  try {
    if (stop.aborted) throw stop.reason;
    const result = await withOutput(output, () => inSpan(leased, () => handler(job)));
    // The function may have returned early. No newer firing would do the rest.
    if (isShutdown(stop)) throw stop.reason;
    if (typeof result !== "string" && result != null) output.write(`${valueText(result)}\n`);
    if (typeof result === "string" && result !== "") job.log(result);
    return { outcome: "succeeded" };
  } catch (error) {
    return failure(error, job, output, logger);
  }
}

/** Returns the report of a thrown value. If a part of it cannot be read, the report keeps the parts before. */
function failure(error: unknown, job: Job, output: JobOutput, logger: Logger): Report {
  const { signal } = job;
  const report: Report = { outcome: "retry", error: "the error of the job cannot be printed" };
  try {
    if (signal.aborted) return { outcome: isShutdown(signal) ? "retry" : "cancelled", error: messageOf(signal.reason) };
    if (error instanceof PermanentError) {
      report.outcome = "failed";
      report.error = String(error.message);
      if (error.cause !== undefined) output.write(`${inspect(error.cause)}\n`);
    } else if (error instanceof RetryError) {
      report.error = String(error.message);
      if (error.after != null) report.retry_after = durationText(error.after);
      if (error instanceof Refusal) report.refused = true;
    } else {
      report.error = String(messageOf(error));
      // The stack and the causes.
      output.write(`${inspect(error)}\n`);
      logThrown(logger, `${job.name} ${job.idempotencyKey}, attempt ${job.attempt}`, error);
    }
  } catch {
    // A getter of the error or the logger has thrown.
  }
  return report;
}

function isShutdown({ reason }: { readonly reason: unknown }): boolean {
  return reason instanceof JobStopped && reason.reason === "shutdown";
}

function valueText(value: unknown): string {
  try {
    return JSON.stringify(value) ?? inspect(value);
  } catch {
    // A cycle or a BigInt.
    return inspect(value);
  }
}
