/** One schedule: its state, its runs over time, its next times, its definition and its history. */

import { useEffect, useRef, useState } from "preact/hooks";
import { type Api, get, type PageOf } from "../api/client";
import { count, dateTime, day, duration, ownZone, plural, relative, zoneLabel } from "../format";
import { useLast, useLive, useLoad } from "../load";
import { firingHref, href, params, setParams } from "../router";
import { now } from "../state";
import { Button } from "../ui/controls";
import { type Firing, FiringTable } from "../ui/firing-table";
import { Icon } from "../ui/icons";
import { Ago, Card, Empty, Page, Show } from "../ui/layout";
import { NextTimes } from "../ui/next-times";
import { Menu } from "../ui/overlays";
import { isStopped, useScheduleActions } from "../ui/schedule-actions";
import { lastLateness, LABELS, StatusText, statusOf } from "../ui/status";
import { nextRunAt, timersText, whenText } from "../ui/timers";
import { workerProblems } from "../ui/waiting";
import { Calendar, chosenDay } from "./schedule/calendar";
import { Rules, Target } from "./schedule/definition";
import { Explain, WithTimes } from "./schedule/explain";
import { Revisions } from "./schedule/revisions";
import { Runs } from "./schedule/runs";
import "../styles/firings.css";
import "../styles/schedule.css";

type Schedule = Api["Schedule"];

export function SchedulePage({ name }: { name: string }) {
  // A wait for a worker begins without a row in the ledger.
  const stored = useLoad(name, (signal) => get<Schedule>(`/v1/schedules/${name}`, {}, signal), 5_000);
  const schedule = stored.data;
  useLive(schedule?.uid, stored.reload);
  const actions = useScheduleActions(stored.reload);
  const isPaused = schedule !== undefined && isStopped(schedule);
  return (
    <Page
      title={name}
      back={href(["schedules"])}
      actions={
        schedule && (
          <>
            <Button icon={isPaused ? "play" : "pause"} needs="operate" class="wide-only" onClick={() => actions.pause(schedule)}>
              {isPaused ? "Resume" : "Pause"}
            </Button>
            <Button icon="edit" needs="write" class="wide-only" onClick={() => actions.edit(schedule)}>
              Edit
            </Button>
            <Button icon="play" kind="primary" needs="operate" action={() => actions.run(schedule)}>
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
            <Summary schedule={schedule} />
            <WorkerProblems schedule={schedule} />
            {isPaused && <Stopped schedule={schedule} />}
            <Runs schedule={schedule} />
            <div class="schedule-columns">
              <div>
                <Firings schedule={schedule} />
                <Explain name={name} />
                <Revisions schedule={schedule} onRestore={stored.reload} />
              </div>
              <div>
                <Timers schedule={schedule} />
                {(schedule.specs.length > 0 || !schedule.status.timers) && <Next schedule={schedule} />}
                <Calendar name={name} />
                <Target schedule={schedule} />
                <Rules schedule={schedule} />
              </div>
            </div>
          </>
        )}
      </Show>
      {actions.dialogs}
    </Page>
  );
}

/** The schedule in words, and the figures that matter most. */
function Summary({ schedule }: { schedule: Schedule }) {
  const { description, status } = schedule;
  const { last, consecutive_failures: failures } = status;
  const next = nextRunAt(schedule);
  const hasTimes = schedule.specs.length > 0;
  const own = ownZone(schedule);
  const lastStatus = last && statusOf(last.state, lastLateness(schedule));
  const active = [
    [status.running, "running"],
    [status.queued, "queued"],
    [status.waiting, "waiting"],
    [status.held, "of them held"],
  ].flatMap(([number, word]) => (number ? [`${count(Number(number))} ${word}`] : []));
  return (
    <Card class="schedule-figures">
      <div class="words">
        <strong>{whenText(schedule)}</strong>
        {description && <span class="muted">{description}</span>}
      </div>
      <div>
        <span>Next run</span>
        <strong>{next ? relative(Date.parse(next), Math.floor(now.value / 1_000) * 1_000).replace("in ", "") : status.state === "active" ? "None" : status.state === "finished" ? "Finished" : LABELS[statusOf(status.state)]}</strong>
        <span class="muted">{next && `${dateTime(next, own)} ${zoneLabel(next, own)}`}</span>
      </div>
      <div>
        <span>Last result</span>
        {last && lastStatus ? (
          <a class={lastStatus} href={firingHref(last.firing)}>
            <StatusText status={lastStatus}>{`${LABELS[lastStatus]}${failures > 1 ? ` ×${failures}` : ""}`}</StatusText>
          </a>
        ) : (
          <strong>None</strong>
        )}
        <span class="muted">
          {last ? (
            <>
              <Ago at={last.scheduled_at} />
              {lastLateness(schedule) > 0 && `, decided ${duration(lastLateness(schedule))} late`}
            </>
          ) : (
            "It has not run yet"
          )}
        </span>
      </div>
      <div>
        <span>Last success</span>
        <strong>{status.last_success_at ? <Ago at={status.last_success_at} /> : "None"}</strong>
        <span class="muted">{failures > 0 ? `${plural(failures, "failure")} since then` : ""}</span>
      </div>
      <div>
        {/* `fired` counts only scheduled times. */}
        <span>{hasTimes ? "Runs" : "Active runs"}</span>
        <strong>{count(hasTimes ? status.fired : status.running + status.queued + status.waiting)}</strong>
        <span class="muted">{active.join(", ") || (hasTimes && "none active")}</span>
      </div>
      <Warnings warnings={warningsOf(schedule, false)} />
    </Card>
  );
}

/** Returns the warnings about clock changes, which belong to the next times, or the other ones. */
const warningsOf = ({ status }: Schedule, aboutClock: boolean) => (status.warnings ?? []).filter(({ code }) => code.startsWith("dst_") === aboutClock);

function Warnings({ warnings }: { warnings: Api["Warning"][] }) {
  if (warnings.length === 0) return null;
  return (
    <ul class="schedule-warnings">
      {warnings.map(({ message }) => (
        <li key={message}>
          <Icon name="warning" />
          <span>{message[0]!.toUpperCase() + message.slice(1)}</span>
        </li>
      ))}
    </ul>
  );
}

/** Why a firing has no worker, and which workers are away or fail. */
function WorkerProblems({ schedule }: { schedule: Schedule }) {
  const problems = workerProblems(schedule);
  if (problems.length === 0) return null;
  return (
    <section class={`worker-problems ${schedule.status.failing_workers?.length ? "failed" : "late"}`} aria-label="Problems with workers">
      <Icon name="warning" />
      <div>
        {problems.map((text, place) => (
          <strong key={place}>{text}</strong>
        ))}
      </div>
      <a href={href(["queues"])}>Queues and workers</a>
    </section>
  );
}

/** The user, reason and end of the pause, or the reason why the schedule cannot be evaluated. */
function Stopped({ schedule }: { schedule: Schedule }) {
  const { state, note, until, held } = schedule.status;
  const explanation = useLoad(`${schedule.uid} ${state} ${note} ${until}`, (signal) => get<Api["Explanation"]>(`/v1/explain/${schedule.namespace}/${schedule.name}`, {}, signal));
  const { by, since } = explanation.data?.state ?? {};
  return (
    <div class={`stopped ${state === "errored" ? "failed" : ""}`} role="status">
      <Icon name={state === "errored" ? "warning" : "pause"} />
      <div>
        <strong>
          {state === "errored" ? "This schedule cannot be evaluated" : `Paused${by ? ` by ${by}` : ""}`} {since && <Ago at={since} />}
        </strong>
        {note && (
          <p>
            <WithTimes text={note} />
          </p>
        )}
        {held ? <p>{plural(held, "firing is", "firings are")} held until it resumes.</p> : null}
        <p class="muted">{until ? `It resumes ${relative(Date.parse(until), now.value)}, on ${dateTime(until)} ${zoneLabel(until)}.` : "It stays paused until a user resumes it."}</p>
      </div>
    </div>
  );
}

function Next({ schedule }: { schedule: Schedule }) {
  const { namespace, name, status, revision } = schedule;
  const next = useLoad(`${namespace}/${name} ${revision} ${status.next[0]}`, (signal) => get<Api["UpcomingRuns"]>(`/v1/schedules/${namespace}/${name}/next`, { count: 10 }, signal));
  const last = useLast(next.data);
  return (
    <Card title="Next times">
      <Show of={{ ...next, data: last }}>
        {({ items }) => (
          <div class="body">
            {status.state === "paused" && items.length > 0 && <p class="muted">They do not run while the schedule is paused.</p>}
            {items.length > 0 ? <NextTimes runs={items} zone={ownZone(schedule)} /> : <p class="muted">{schedule.specs.length === 0 ? "It runs only when a user, a timer or another schedule starts it." : "It has no more scheduled times."}</p>}
            <Warnings warnings={warningsOf(schedule, true)} />
          </div>
        )}
      </Show>
    </Card>
  );
}

/** The first timers that wait. */
function Timers({ schedule }: { schedule: Schedule }) {
  const { namespace, name, status } = schedule;
  const first = useLoad(`${schedule.uid} ${status.timers} ${status.next_timer_at}`, async (signal) => (status.timers ? get<PageOf<Api["Timer"]>>(`/v1/schedules/${namespace}/${name}/timers`, { limit: 5 }, signal) : undefined));
  const last = useLast(first.data);
  if (!status.timers) return null;
  return (
    <Card title="Next timers" actions={<span class="muted">{timersText(schedule)}</span>}>
      <Show of={{ ...first, data: last }}>
        {({ items }) => (
          <div class="body">
            {status.state === "paused" && <p class="muted">Those that are due fire when the schedule resumes.</p>}
            <table class="next-times timers" aria-label="Next timers">
              <thead>
                <tr>
                  <th scope="col">Time ({zoneLabel()})</th>
                  <th scope="col">Key</th>
                </tr>
              </thead>
              <tbody>
                {items.map(({ key, at }) => (
                  <tr key={key}>
                    <td>{dateTime(at)}</td>
                    <td>{key}</td>
                  </tr>
                ))}
              </tbody>
            </table>
          </div>
        )}
      </Show>
    </Card>
  );
}

/** The number of firings that the page shows, and loads to know how many are new. */
const SHOWN = 25;
const LOADED = 100;

/** The latest firings, or those of the day that is selected in the calendar. New ones wait while the list is in use. */
function Firings({ schedule }: { schedule: Schedule }) {
  const name = `${schedule.namespace}/${schedule.name}`;
  const chosen = params.value.get("day");
  const list = useLoad(`${name} ${chosen}`, (signal) => get<PageOf<Firing>>(`/v1/schedules/${name}/firings`, { ...chosenDay(), limit: LOADED }, signal));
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
                <p>{chosen ? "The schedule had no runs on this day." : "The runs of this schedule appear here, with their results."}</p>
              </Empty>
            )
          }
        </Show>
      </div>
    </Card>
  );
}
