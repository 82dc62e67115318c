/** One schedule: what it runs and when, its state, its firings over time, its rules and its history. */

import { useEffect, useRef, useState } from "preact/hooks";
import { type Api, get, type PageOf } from "../api/client";
import { nameOf, pathOf } from "../api/names";
import { capitalize, count, dateTime, day, moment, ownZone, plural, relative, zoneLabel } from "../format";
import { type Loaded, useLast, useLive, useLoad } from "../load";
import { firingHref, href, params, setParams } from "../router";
import { now } from "../state";
import { Button } from "../ui/controls";
import { type Firing, FiringTable, SKIP_REASONS } from "../ui/firing-table";
import { canDismiss, failureOf, healthOf, isAboutWorkers, isUnhealthy, Reason, scheduleStatus } from "../ui/health";
import { HoldNote, nextHold } from "../ui/holds";
import { Icon } from "../ui/icons";
import { Ago, Card, Empty, Facts, Notice, Page, Show } from "../ui/layout";
import { MaintenanceNotice } from "../ui/maintenance";
import { NextTimes } from "../ui/next-times";
import { Menu } from "../ui/overlays";
import { Recent } from "../ui/recent";
import { isStopped, type ScheduleActions, useScheduleActions } from "../ui/schedule-actions";
import { LABELS, StatusText, statusOf } from "../ui/status";
import { nextRunAt } from "../ui/timers";
import { workerProblems } from "../ui/waiting";
import { Calendar, chosenDay } from "./schedule/calendar";
import { Job, Rules, ScheduleLink, ScheduleLinks } from "./schedule/definition";
import { Explain, WithTimes } from "./schedule/explain";
import { Revisions } from "./schedule/revisions";
import { Runs } from "./schedule/runs";
import { Timers } from "./schedule/timers";
import "../styles/firings.css";
import "../styles/schedule.css";

type Schedule = Api["Schedule"];

const AFTER_RUN = "The delay begins when the current run has ended";

export function SchedulePage({ name }: { name: string }) {
  // Health changes without a row in the ledger.
  const stored = useLoad(name, (signal) => get<Schedule>(pathOf(name), { recent: true }, signal), 5_000);
  const schedule = stored.data;
  useLive(schedule?.uid, stored.reload);
  const actions = useScheduleActions(stored.reload);
  const next = useNextTimes(name, schedule);
  const isPaused = schedule !== undefined && isStopped(schedule);
  return (
    <Page
      title={name}
      aside={schedule?.display_name && <span class="muted">{schedule.display_name}</span>}
      back={href(["schedules"])}
      actions={
        schedule && (
          <>
            <Button
              icon={isPaused ? "play" : "pause"}
              needs="operate"
              class="wide-only"
              onClick={() => actions.pause(schedule)}
            >
              {isPaused ? "Resume" : "Pause"}
            </Button>
            <Button icon="edit" needs="write" class="wide-only" onClick={() => actions.edit(schedule)}>
              Edit
            </Button>
            <Button icon="play" kind="primary" needs="operate" onClick={() => actions.run(schedule)}>
              Run now
            </Button>
            <Menu label="More actions" items={actions.items(schedule)} />
          </>
        )
      }
    >
      <Show of={stored}>
        {(schedule) => (
          <>
            <Notices schedule={schedule} actions={actions} />
            <div class="schedule-columns top">
              <Job schedule={schedule} />
              <Summary schedule={schedule} runs={next.data?.items} />
            </div>
            <div class="schedule-columns">
              <div>
                <Firings schedule={schedule} />
                <Runs schedule={schedule} />
                <Explain name={name} />
                <Revisions schedule={schedule} onRestore={stored.reload} />
              </div>
              <div>
                <Timers schedule={schedule} onChange={stored.reload} />
                {schedule.specs.length > 0 && <Next schedule={schedule} next={next} />}
                <Rules schedule={schedule} />
                <Calendar name={name} />
              </div>
            </div>
          </>
        )}
      </Show>
      {actions.dialogs}
    </Page>
  );
}

type NextRuns = Loaded<Api["UpcomingRuns"]>;

/** Loads the next times, each with what a hold will do to it. */
function useNextTimes(name: string, schedule: Schedule | undefined): NextRuns {
  const { revision, specs, status } = schedule ?? {};
  const next = useLoad(
    JSON.stringify([revision, status?.next[0], status?.holds]),
    async (signal) =>
      specs?.length ? get<Api["UpcomingRuns"]>(`/v1/schedules/${name}/next`, { count: 5 }, signal) : undefined,
    // `holds` is the same for a freeze that runs each schedule once and for one that only catches up.
    status?.holds?.length ? 15_000 : 0,
  );
  return { ...next, data: useLast(next.data) };
}

/** The last results, and what comes next. */
function Summary({ schedule, runs }: { schedule: Schedule; runs: Api["UpcomingRun"][] | undefined }) {
  const { status } = schedule;
  const { last, consecutive_failures: failures } = status;
  const health = healthOf(schedule);
  const next = nextRunAt(schedule);
  const own = ownZone(schedule);
  const lastStatus = last && statusOf(last.state);
  const active = [
    [status.running, "running"],
    [status.queued, "queued"],
    [status.waiting, "waiting"],
    [status.held, "of them held"],
  ].flatMap(([number, word]) => (number ? [`${count(Number(number))} ${word}`] : []));
  const result = last && lastStatus && (
    <>
      <a class="plain" href={firingHref(last.firing)}>
        <StatusText
          status={lastStatus}
        >{`${LABELS[lastStatus]}${failures > 1 ? ` ×${count(failures)}` : ""}`}</StatusText>
      </a>{" "}
      <span class="muted">
        <Ago at={last.ended_at ?? last.scheduled_at} />
      </span>
    </>
  );
  const outcome = runs?.find(({ scheduled_at: at }) => at === next)?.hold;
  const upcoming = next && (
    <>
      <Ago at={next} own={own} />{" "}
      <span class="muted">
        {moment(next, now.peek(), own)} {zoneLabel(next, own)}
      </span>
      {outcome ? <HoldNote hold={outcome} subject="time" /> : <HoldNote hold={nextHold(schedule)} />}
    </>
  );
  return (
    <Card title="Status" actions={<Recent schedule={schedule} />}>
      <div class="body">
        <Facts
          facts={[
            [
              "Health",
              <>
                <StatusText status={scheduleStatus(schedule)}>{capitalize(health.state)}</StatusText>{" "}
                {health.since && (
                  <span class="muted">
                    since {moment(health.since, now.peek(), own)} {zoneLabel(health.since, own)}
                  </span>
                )}
              </>,
            ],
            ["Last result", result || "No runs yet"],
            ["Last success", last && (status.last_success_at ? <Ago at={status.last_success_at} /> : "Never")],
            [
              "Next run",
              upcoming ||
                (status.state === "active"
                  ? status.next_after_run
                    ? AFTER_RUN
                    : "None scheduled"
                  : capitalize(status.state)),
            ],
            ["Active", active.join(", ")],
            ["Workers", workerProblems(schedule, 3).join(" · ")],
            ["Scheduled runs", schedule.specs.length > 0 && `${count(status.fired)} so far`],
          ]}
        />
      </div>
      <Warnings warnings={warningsOf(schedule, false)} />
    </Card>
  );
}

/** Returns the warnings about clock changes, which belong to the next times, or the other ones. */
const warningsOf = ({ status }: Schedule, aboutClock: boolean) =>
  (status.warnings ?? []).filter(({ code }) => code.startsWith("dst_") === aboutClock);

function Warnings({ warnings }: { warnings: Api["Warning"][] }) {
  if (warnings.length === 0) return null;
  return (
    <ul class="schedule-warnings">
      {warnings.map(({ message }) => (
        <li key={message}>
          <Icon name="warning" />
          <span>{capitalize(message)}</span>
        </li>
      ))}
    </ul>
  );
}

/** Everything that keeps the schedule from running as usual, and who else changes it. */
function Notices({ schedule, actions }: { schedule: Schedule; actions: ScheduleActions }) {
  const { freeze, silence, period } = schedule.status;

  const application = schedule.labels?.application;
  return (
    <>
      <HealthNotice schedule={schedule} onDismiss={() => actions.dismiss(schedule)} />
      {isStopped(schedule) && <Stopped schedule={schedule} />}
      {freeze && <MaintenanceNotice kind="freeze" window={freeze} />}
      {silence && <MaintenanceNotice kind="silence" window={silence} />}
      {period?.state === "skipped" && (
        <Notice icon="pause">
          The period from {moment(period.from, now.peek())} until {moment(period.until, now.peek())}{" "}
          {zoneLabel(period.until)} was skipped. {SKIP_REASONS[period.reason ?? ""] ?? capitalize(period.reason ?? "")}
        </Notice>
      )}
      {period && period.state !== "skipped" && period.missing.length > 0 && (
        <Notice icon="pause">
          {period.state === "waiting" ? "Waiting for" : "Did not run, because there was no successful run of"}{" "}
          <ScheduleLinks names={period.missing} /> in the period from {moment(period.from, now.peek())} until{" "}
          {moment(period.until, now.peek())} {zoneLabel(period.until)}.
        </Notice>
      )}
      {application && (
        <Notice icon="edit">
          The application {application} manages this schedule, and overwrites your edits when it next starts.
        </Notice>
      )}
    </>
  );
}

function HealthNotice({ schedule, onDismiss }: { schedule: Schedule; onDismiss: () => void }) {
  const { reason, firing, cause } = healthOf(schedule);
  // These have a notice with more details.
  if (!reason || ["paused", "errored", "frozen"].includes(reason)) return null;
  const workers: [string, string] | undefined = isAboutWorkers(healthOf(schedule).reason)
    ? [href(["workers"]), "Workers"]
    : undefined;
  return (
    <Notice
      icon={isUnhealthy(schedule) ? "warning" : "pause"}
      status={isUnhealthy(schedule) ? "failed" : ""}
      link={firing ? [firingHref(firing), failureOf(schedule) ? "Show the output" : "Show the firing"] : workers}
      action={
        canDismiss(schedule) && (
          <Button needs="operate" onClick={onDismiss}>
            Dismiss
          </Button>
        )
      }
    >
      <strong>
        <Reason schedule={schedule} />
      </strong>
      {cause && !reason.endsWith("_missing") && (
        <>
          {" "}
          · <ScheduleLink name={cause} />
        </>
      )}
      {reason === "failed" && schedule.status.consecutive_failures === 0 && (
        <p>
          The schedule stays unhealthy until you run its{" "}
          <a href={href(["dead-letters"], { schedule: nameOf(schedule) })}>dead letters</a> again, discard them, or
          dismiss the failure.
        </p>
      )}
    </Notice>
  );
}

/** The user, reason and end of the pause, or the reason why the schedule cannot be evaluated. */
function Stopped({ schedule }: { schedule: Schedule }) {
  const { state, note, until, held } = schedule.status;
  const explanation = useLoad(`${schedule.uid} ${state} ${note} ${until}`, (signal) =>
    get<Api["Explanation"]>(`/v1/explain/${schedule.namespace}/${schedule.name}`, {}, signal),
  );
  const { by, since } = explanation.data?.state ?? {};
  return (
    <Notice icon={state === "errored" ? "warning" : "pause"} status={state === "errored" ? "failed" : ""}>
      <strong>
        {state === "errored" ? "This schedule cannot be evaluated" : `Paused${by ? ` by ${by}` : ""}`}{" "}
        {since && <Ago at={since} />}
      </strong>
      {note && (
        <p>
          <WithTimes text={note} />
        </p>
      )}
      {held ? <p>{plural(held, "firing is", "firings are")} held until it resumes.</p> : null}
      <p class="muted">
        {until
          ? `It resumes ${relative(Date.parse(until), now.value)}, on ${dateTime(until)} ${zoneLabel(until)}.`
          : "It stays paused until a user resumes it."}
      </p>
    </Notice>
  );
}

function Next({ schedule, next }: { schedule: Schedule; next: NextRuns }) {
  const { status } = schedule;
  return (
    <Card title="Next runs">
      <Show of={next}>
        {({ items }) => (
          <div class="body">
            {status.state === "paused" && items.length > 0 && (
              <p class="muted">These runs do not start while the schedule is paused.</p>
            )}
            {items.length > 0 ? (
              <NextTimes runs={items} zone={ownZone(schedule)} showHolds={status.state !== "paused"} />
            ) : (
              <p class="muted">{status.next_after_run ? AFTER_RUN : "No more runs are scheduled"}.</p>
            )}
            <Warnings warnings={warningsOf(schedule, true)} />
          </div>
        )}
      </Show>
    </Card>
  );
}

/** The number of firings that the page shows, and loads to know how many are new. */
const SHOWN = 15;
const LOADED = 100;

/** The latest firings, or those of the day that is selected in the calendar. New ones wait while the list is in use. */
function Firings({ schedule }: { schedule: Schedule }) {
  const name = `${schedule.namespace}/${schedule.name}`;
  const chosen = params.value.get("day");
  const list = useLoad(`${name} ${chosen}`, (signal) =>
    get<PageOf<Firing>>(`/v1/schedules/${name}/firings`, { ...chosenDay(), limit: LOADED }, signal),
  );
  useLive(schedule.uid, list.reload);
  const [first, setFirst] = useState<string>();
  const root = useRef<HTMLDivElement>(null);
  const newest = list.data?.items[0]?.id;
  useEffect(() => {
    const isInUse = scrollY > 120 || root.current?.matches(":hover, :focus-within");
    if (!isInUse) setFirst(newest);
  }, [newest]);
  const waiting = Math.max(0, list.data?.items.findIndex(({ id }) => id === first) ?? 0);
  return (
    <Card
      title={chosen ? `Firings on ${day(Number(chosen))}` : "Firings"}
      actions={
        <>
          {waiting > 0 && <Button onClick={() => setFirst(newest)}>{`${waiting} new`}</Button>}
          {chosen && (
            <Button icon="close" onClick={() => setParams({ day: null })}>
              All days
            </Button>
          )}
          <a class="button quiet" href={href(["firings"], { schedule: name, ...chosenDay() })}>
            Show all
          </a>
        </>
      }
    >
      <div ref={root}>
        <Show of={list}>
          {({ items }) =>
            items.length > 0 ? (
              <FiringTable firings={items.slice(waiting, waiting + SHOWN)} showSchedule={false} />
            ) : (
              <Empty title="No firings">
                <p>
                  {chosen
                    ? "The schedule had no firings on this day."
                    : "A firing is one run of a schedule. Each appears here with its result."}
                </p>
              </Empty>
            )
          }
        </Show>
      </div>
    </Card>
  );
}
