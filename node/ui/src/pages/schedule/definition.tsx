/** The definition of a schedule in words: what it runs, and what happens if something goes wrong. */

import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import { type Api, send, urlOf } from "../../api/client";
import { nameOf, pathOf, qualified } from "../../api/names";
import { count, dateTime, plural, spoken, zoneLabel } from "../../format";
import { href, scheduleHref } from "../../router";
import { hasHidden } from "../../state";
import { Button, CopyButton } from "../../ui/controls";
import { Ago, Card, Facts } from "../../ui/layout";
import { Linked } from "../../ui/linked";
import { occasionsOf, recipientsOf } from "../../ui/recipients";
import { TargetFacts } from "../../ui/target-facts";
import { actionsOf, kindOf, TARGETS, targetText } from "../../ui/targets";
import { whenText } from "../../ui/timers";
import { WithTimes } from "./explain";

type Schedule = Api["Schedule"];

const OVERLAPS: Record<string, string> = {
  auto: "A run waits for the previous one",
  allow: "Both run at the same time",
  skip: "The new run is skipped",
  queue_one: "One run is queued, and further runs are skipped",
  queue_all: "All runs are queued, and start in order",
  replace: "The previous run is stopped, then the new run starts",
  terminate: "The previous run is cancelled, and the new run starts",
};

function catchUp({ catch_up: rule }: Schedule): string {
  if (!rule || rule.mode === "none") return "Skipped";
  const which = rule.mode === "latest" ? "The latest is caught up" : "All are caught up";
  return rule.window === "unlimited" ? which : `${which}, up to ${spoken(rule.window)} late`;
}

function retries({ retry, retry_on: codes, target, delivery, specs }: Schedule): string {
  const isAtMostOnce = delivery === "at_most_once";
  if (!retry || retry.max_attempts === 1 || target.ping) return "One attempt";
  const isAuto = "auto" in retry && retry.auto;
  if (isAtMostOnce && !target.webhook && !isAuto) return "One attempt";
  const backoff = retry.max ? ` up to ${spoken(retry.max)}` : "";
  const parts = [`Up to ${plural(retry.max_attempts, "attempt")}`, `with exponential backoff${backoff}`];
  if (retry.until_next && specs.length > 0) parts.push("until the next run is due");
  if (target.command && Array.isArray(codes)) parts.push(`only on exit code ${codes.join(", ")}`);
  else if (isAtMostOnce)
    parts.push(target.webhook ? "only if the request could not be sent" : "only if the job asks for it");
  else if (isAuto && target.webhook) parts.push("after a timeout only for timers");
  return parts.join(", ");
}

function limits({ target, deadline }: Schedule): string | null {
  const timeout = (target.command ?? target.webhook ?? target.backup)?.timeout;
  return (
    [
      timeout && `${spoken(timeout)} per attempt`,
      deadline && deadline !== "unlimited" && `${spoken(deadline)} for all attempts`,
    ]
      .filter(Boolean)
      .join(", ") || null
  );
}

export const ScheduleLink = ({ name }: { name: string }) => <a href={scheduleHref(name)}>{name}</a>;

export const ScheduleLinks = ({ names }: { names: string[] }) => (
  <>{names.map((name, place) => [place > 0 && ", ", <ScheduleLink key={name} name={name} />])}</>
);

function followUps(action: Api["Action"] | null | undefined, namespace: string): ComponentChildren {
  return (
    action &&
    actionsOf(action).map((one) => (
      <div>
        {one.schedule ? <ScheduleLink name={qualified(one.schedule, namespace)} /> : <code>{targetText(one)}</code>}
      </div>
    ))
  );
}

function alerts({ notify }: Schedule): string {
  if (!notify) return "To the channels of the namespace";
  const recipients = recipientsOf(notify);
  if (recipients.length === 0) return notify.inherit ? "To the channels of the namespace" : "None";
  const own = `${recipients.join(", ")} ${occasionsOf(notify)}`;
  return notify.inherit ? `To the channels of the namespace, and to ${own}` : `To ${own}`;
}

const excluded = (exclusion: Api["Exclusion"]) =>
  "calendar" in exclusion
    ? `calendar ${exclusion.calendar}`
    : "dates" in exclusion
      ? exclusion.dates.join(", ")
      : exclusion.cron;
const time = (at: string | null | undefined) => at && `${dateTime(at)} ${zoneLabel(at)}`;

/** A rule for times as a user writes it. */
function expressionOf(spec: Api["Spec"]): string {
  if ("every" in spec) return `every ${spec.every}`;
  if ("fixed_delay" in spec) return `${spec.fixed_delay} after each run`;
  if ("at" in spec) return `at ${spec.at}`;
  return `${"cron" in spec ? spec.cron : spec.rrule}  ${spec.time_zone ?? "UTC"}`;
}

function ownerOf({ labels, namespace }: Schedule): string {
  const named = [
    labels?.owner,
    labels?.team && `team ${labels.team}`,
    labels?.application && `application ${labels.application}`,
  ];
  return named.filter(Boolean).join(", ") || `namespace ${namespace}`;
}

/** What the schedule runs, when, and whose it is. */
export function Job({ schedule }: { schedule: Schedule }) {
  const { target, payload, description, specs, after, period, namespace } = schedule;
  const kind = kindOf(target);
  const when = (
    <div class="patterns">
      <span>
        <WithTimes text={whenText(schedule)} />
      </span>
      {(period ? [period] : specs).map((spec) => (
        <code>{expressionOf(spec)}</code>
      ))}
      {after?.map((name) => (
        <ScheduleLink name={qualified(name, namespace)} />
      ))}
    </div>
  );
  const copied = target.command?.run ?? target.webhook?.url;
  return (
    <Card
      title={TARGETS[kind]}
      class="job"
      actions={copied && !hasHidden(copied) ? <CopyButton text={copied} /> : undefined}
    >
      <div class="body">
        {description && (
          <p class="description">
            <Linked text={description} />
          </p>
        )}
        <TargetFacts
          target={target}
          payload={payload}
          first={[
            ["When", when],
            [
              "Owner",
              <>
                {ownerOf(schedule)}{" "}
                <span class="muted">
                  · changed by {schedule.updated_by} <Ago at={schedule.updated_at} />
                </span>
              </>,
            ],
            ["Ping URL", target.ping && <PingUrl name={nameOf(schedule)} />],
          ]}
        />
      </div>
    </Card>
  );
}

/** The URL is a secret, so it appears only on request. */
function PingUrl({ name }: { name: string }) {
  const [url, setUrl] = useState<string>();
  const show = async () => {
    const { url, path } = await send<Api["PingUrl"]>("POST", `${pathOf(name)}/ping_url`);
    setUrl(url ?? urlOf(path));
  };
  if (!url)
    return (
      <Button needs="operate" action={show}>
        Show the ping URL
      </Button>
    );
  const command = `curl -fsS -m 10 --retry 3 ${url}/$?`;
  return (
    <>
      <div class="one-time">
        <code>{url}</code>
        <CopyButton text={url} label="Copy the URL" />
      </div>
      <p class="muted">
        Anyone with this URL can report results. Append this to the command of the job: <code>; {command}</code>
      </p>
    </>
  );
}

export function Rules({ schedule }: { schedule: Schedule }) {
  const { namespace, labels, jitter } = schedule;
  return (
    <Card title="Policies">
      <div class="body">
        <Facts
          facts={[
            [
              "On overlap",
              `${OVERLAPS[schedule.overlap ?? "allow"]}${schedule.concurrency_key ? `. Shared with all schedules with the key ${schedule.concurrency_key}` : ""}`,
            ],
            [
              "Missed runs",
              schedule.specs.some((spec) => !("fixed_delay" in spec)) &&
                `${catchUp(schedule)}${schedule.catch_up?.in_queue ? ". This also applies to runs that are waiting to start" : ""}`,
            ],
            ["Waits for", schedule.wait_for === "last" && "The last run of each upstream schedule in the period"],
            ["Retries", retries(schedule)],
            ["Timeout", limits(schedule)],
            [
              "Delivery",
              schedule.delivery === "at_most_once"
                ? "At most once: without a response, the result is unknown"
                : "At least once: a receiver can get a firing twice",
            ],
            ["On success", followUps(schedule.on_success, namespace)],
            ["On failure", followUps(schedule.on_failure, namespace)],
            [
              "Auto-pause",
              schedule.pause_after_failures
                ? `After ${plural(schedule.pause_after_failures, "failure")} in a row`
                : null,
            ],
            ["Alerts", alerts(schedule)],
            ["Must succeed", schedule.expect_success_within && `Every ${spoken(schedule.expect_success_within)}`],
            ["Slow after", schedule.expect_duration && spoken(schedule.expect_duration)],
            ["Excludes", (schedule.exclude ?? []).map(excluded).join("; ")],
            [
              "If excluded",
              schedule.if_excluded &&
                `Moves to the ${schedule.if_excluded === "next_day" ? "next" : "previous"} allowed day`,
            ],
            [
              "Jitter",
              jitter && jitter !== "0s"
                ? `Up to ${jitter === "auto" ? "a tenth of the interval" : spoken(jitter)}`
                : null,
            ],
            ["Starts", time(schedule.start_at)],
            [
              "Ends",
              time(schedule.end_at) || (schedule.max_firings ? `After ${count(schedule.max_firings)} runs` : null),
            ],
            ["When finished", schedule.after_completion === "delete" ? "The schedule is deleted" : null],
            [
              "Labels",
              Object.keys(labels ?? {}).length > 0 && (
                <span class="chips">
                  {Object.entries(labels ?? {}).map(([key, value]) => (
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
