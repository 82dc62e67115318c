/** The definition of a schedule in words: what it runs, and what happens if something goes wrong. */

import type { ComponentChildren } from "preact";
import type { Api } from "../../api/client";
import { count, dateTime, plural, zoneLabel } from "../../format";
import { href, scheduleHref } from "../../router";
import { CopyButton } from "../../ui/controls";
import { Card, Facts } from "../../ui/layout";

type Schedule = Api["Schedule"];

/** Writes a duration of the API, such as `1h30m`, as `1 h 30 min`. */
const spoken = (text: string) => text.replace(/(\d+)(ms|[dhms])/g, (_, number, unit) => `${number} ${unit === "m" ? "min" : unit} `).trim();

const OVERLAPS: Record<string, string> = {
  allow: "The next run starts, too",
  skip: "The next run is skipped",
  queue_one: "One run waits, further ones are skipped",
  queue_all: "All runs wait, and start in order",
  replace: "It is asked to stop, then the next run starts",
  terminate: "It is cancelled, and the next run starts",
};

const EVENTS: Record<string, string> = { failed: "it fails", recovered: "it recovers", missing: "it is missing", late: "it is late", skipped: "a run is skipped" };

function catchUp({ catch_up: rule }: Schedule): string {
  if (!rule || rule.mode === "none") return "They do not run";
  const which = rule.mode === "latest" ? "The newest one runs" : "All of them run";
  return rule.window === "unlimited" ? which : `${which}, up to ${spoken(rule.window)} late`;
}

function retries({ retry, retry_on: codes, target }: Schedule): string {
  if (!retry || retry.max_attempts === 1) return "One attempt";
  const after = target.command && Array.isArray(codes) ? `, only after exit code ${codes.join(", ")}` : "";
  return `Up to ${plural(retry.max_attempts, "attempt")}, with waits up to ${spoken(retry.max ?? "1m")}${after}`;
}

function limits({ target, deadline }: Schedule): string | null {
  const timeout = (target.command ?? target.webhook)?.timeout;
  return [timeout && `${spoken(timeout)} for each attempt`, deadline && deadline !== "unlimited" && `${spoken(deadline)} for the whole run`].filter(Boolean).join(", ") || null;
}

function followUp(action: Api["Action"] | null | undefined, namespace: string): ComponentChildren {
  if (!action) return null;
  if (action.schedule) {
    const name = action.schedule.includes("/") ? action.schedule : `${namespace}/${action.schedule}`;
    return (
      <>
        Runs <a href={scheduleHref(name)}>{name}</a>
      </>
    );
  }
  return action.webhook ? `Sends a notification to ${action.webhook.url}` : `Puts a notification into the queue ${action.queue?.name}`;
}

function messages({ notify }: Schedule): string | null {
  if (!notify) return "As configured for the cluster";
  const recipients = [...(notify.email ?? []), notify.slack && "Slack", notify.pagerduty && "PagerDuty", notify.webhook].filter(Boolean);
  if (recipients.length === 0) return "None";
  return `To ${recipients.join(", ")} if ${(notify.on ?? ["failed", "recovered", "missing"]).map((event) => EVENTS[event] ?? event).join(", or ")}`;
}

const excluded = (exclusion: Api["Exclusion"]) => ("calendar" in exclusion ? `calendar ${exclusion.calendar}` : "dates" in exclusion ? exclusion.dates.join(", ") : exclusion.cron);
const time = (at: string | null | undefined) => at && `${dateTime(at)} ${zoneLabel(at)}`;

export function Target({ schedule }: { schedule: Schedule }) {
  const { target, payload } = schedule;
  const { command, webhook, queue } = target;
  const labels = (command ?? queue)?.worker_labels ?? {};
  const pairs = (all: Record<string, string> | null | undefined) => Object.entries(all ?? {}).map(([key, value]) => `${key}=${value}`).join(", ");
  const code = command?.run ?? (webhook ? `${webhook.method ?? "POST"} ${webhook.url}` : undefined);
  return (
    <Card title={command ? "Command" : webhook ? "Webhook" : "Queue"} actions={code && <CopyButton text={command?.run ?? webhook!.url} />}>
      <div class="body">
        {code && <pre class="target-code">{code}</pre>}
        <Facts
          facts={[
            ["Queue", (command || queue) && <a href={href(["queues"])}>{command?.queue ?? queue?.name ?? "default"}</a>],
            ["Handler", queue?.handler],
            ["Workers", (command ?? queue)?.deliver === "every_worker" ? "Every worker runs it" : null],
            ["Worker labels", pairs(labels)],
            ["User", command?.user],
            ["Memory limit", command?.max_memory],
            ["Processor time limit", command?.max_cpu_time && spoken(command.max_cpu_time)],
            ["Directory", command?.working_dir],
            ["Environment", pairs(command?.env)],
            ["Headers", pairs(webhook?.headers)],
            ["Content type", webhook?.content_type],
            ["Signed with", webhook?.secret_ref],
            ["Priority", (command ?? queue)?.priority || null],
            ["Payload", payload != null && <pre>{JSON.stringify(payload, null, 2)}</pre>],
          ]}
        />
      </div>
    </Card>
  );
}

export function Rules({ schedule }: { schedule: Schedule }) {
  const { namespace, labels, jitter } = schedule;
  return (
    <Card title="Rules">
      <div class="body">
        <Facts
          facts={[
            ["If a run is active", `${OVERLAPS[schedule.overlap ?? "allow"]}${schedule.concurrency_key ? `. Shared with all schedules with the key ${schedule.concurrency_key}` : ""}`],
            ["Missed times", schedule.specs.length > 0 && `${catchUp(schedule)}${schedule.catch_up?.in_queue ? ". This also applies to firings that wait for a worker" : ""}`],
            ["Retries", retries(schedule)],
            ["Time limit", limits(schedule)],
            ["Delivery", schedule.delivery === "at_most_once" ? "At most once: without an answer, the result is unknown" : "At least once: a receiver can get a run twice"],
            ["After success", followUp(schedule.on_success, namespace)],
            ["After failure", followUp(schedule.on_failure, namespace)],
            ["Pauses", schedule.pause_after_failures ? `After ${plural(schedule.pause_after_failures, "failure")} in a row` : null],
            ["Messages", messages(schedule)],
            ["Must succeed", schedule.expect_success_within && `Every ${spoken(schedule.expect_success_within)}`],
            ["Not at", (schedule.exclude ?? []).map(excluded).join("; ")],
            ["Random delay", jitter && jitter !== "0s" ? `Up to ${jitter === "auto" ? "a tenth of the interval" : spoken(jitter)}` : null],
            ["Starts", time(schedule.start_at)],
            ["Ends", time(schedule.end_at) || (schedule.max_firings ? `After ${count(schedule.max_firings)} runs` : null)],
            ["When finished", schedule.after_completion === "delete" ? "It is deleted" : null],
            [
              "Labels",
              Object.keys(labels ?? {}).length > 0 && (
                <span class="labels">
                  {Object.entries(labels!).map(([key, value]) => (
                    <a key={key} class="pill" href={href(["schedules"], { label: `${key}=${value}` })}>
                      {key}={value}
                    </a>
                  ))}
                </span>
              ),
            ],
          ]}
        />
      </div>
    </Card>
  );
}
