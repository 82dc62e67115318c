/** The schedules that need a person: each with its reason, and the action that helps. */

import { useState } from "preact/hooks";
import { type Api, get, send } from "../../api/client";
import { nameOf } from "../../api/names";
import { count } from "../../format";
import { firingHref, href, scheduleHref } from "../../router";
import { Button } from "../../ui/controls";
import { ScheduleName } from "../../ui/firing-table";
import { failureOf, PROBLEMS, type Problem, problemOf, Reason } from "../../ui/problems";
import { Recent } from "../../ui/recent";
import type { ScheduleActions } from "../../ui/schedule-actions";
import { StatusIcon, StatusText, scheduleStatus } from "../../ui/status";
import { shortWhenText } from "../../ui/timers";
import { toast } from "../../ui/toasts";
import type { Query, Schedule } from "./list";
import { Age } from "./row";
import "../../styles/attention.css";

/** The most schedules that are loaded for each problem. The filters of the list show all. */
const LOADED = 20;

export interface Problems {
  schedules: Schedule[];
  /** The problems that more schedules have. */
  more: Problem[];
}

export const conditionOf = (status: string | null): Query => (status === "errored" ? { state: status } : { status });

/** With `counts`, it asks only for the problems that a schedule has. Each request searches all schedules. */
export async function loadProblems(
  query: Query,
  signal?: AbortSignal,
  counts?: Api["ScheduleCounts"],
): Promise<Problems> {
  const wanted = PROBLEMS.filter((problem) => !counts || counts[problem]);
  const load = (problem: Problem) =>
    get<Api["Page_Schedule"]>(
      "/v1/schedules",
      { ...query, ...conditionOf(problem), recent: true, limit: LOADED },
      signal,
    );
  const pages = await Promise.all(wanted.map(load));
  const schedules = new Map(pages.flatMap(({ items }) => items).map((schedule) => [schedule.uid, schedule]));
  return { schedules: [...schedules.values()], more: wanted.filter((_, place) => pages[place]?.next_page_token) };
}

/** Returns `most` of the schedules. Each kind of problem gets a row before any gets a second one. */
function sample(schedules: Schedule[], most: number): Schedule[] {
  const turn = (schedule: Schedule) =>
    schedules.filter((one) => problemOf(one) === problemOf(schedule)).indexOf(schedule);
  const chosen = schedules.toSorted((one, other) => turn(one) - turn(other)).slice(0, most);
  return schedules.filter((schedule) => chosen.includes(schedule));
}

interface AttentionProps extends Problems {
  /** The number of rows before the user asks for all. */
  most: number;
  namespace: string | null;
  actions: ScheduleActions;
}

export function Attention({ schedules, more, most, namespace, actions }: AttentionProps) {
  const [isOpen, setOpen] = useState(false);
  if (schedules.length === 0) {
    return (
      <p class="all-well">
        <StatusText status="ok">Nothing is failing, waiting or missing</StatusText>
      </p>
    );
  }
  const total = `${count(schedules.length)}${more.length > 0 ? "+" : ""}`;
  return (
    <section class="card attention" aria-label="Needs attention">
      <header>
        <h2>
          Needs attention <span class="failed">{total}</span>
        </h2>
        <div class="actions">
          {isOpen &&
            more.map((status) => (
              <a key={status} href={href(["schedules"], { status, namespace })}>
                All {status}
              </a>
            ))}
          {schedules.length > most && (
            <Button kind="quiet" aria-expanded={isOpen} onClick={() => setOpen(!isOpen)}>
              {isOpen ? "Show fewer" : `Show all ${total}`}
            </Button>
          )}
        </div>
      </header>
      <ul>
        {(isOpen ? schedules : sample(schedules, most)).map((schedule) => (
          <Item key={schedule.uid} schedule={schedule} actions={actions} />
        ))}
      </ul>
    </section>
  );
}

function Item({ schedule, actions }: { schedule: Schedule; actions: ScheduleActions }) {
  const { state, consecutive_failures: failures, silence } = schedule.status;
  const [name, problem, failure] = [nameOf(schedule), problemOf(schedule), failureOf(schedule)];
  const notes = [failures > 1 && `${count(failures)} in a row`, state === "paused" && "paused", silence && "silenced"];
  const link = failure ? firingHref(failure.firing) : problem === "waiting" ? href(["workers"]) : scheduleHref(name);
  return (
    <li>
      <StatusIcon status={scheduleStatus(schedule)} label={problem} />
      <div class="who">
        <a href={scheduleHref(name)}>
          <ScheduleName name={name} />
        </a>
        <small>
          {failure ? <Age at={failure.scheduled_at} before="Failed " /> : shortWhenText(schedule)}
          {notes.map((note) => note && ` · ${note}`)}
        </small>
      </div>
      <a class="why" href={link}>
        <Reason schedule={schedule} />
      </a>
      <Recent schedule={schedule} />
      <div class="remedy">
        {failure && (
          <a class="button quiet" href={link} aria-label={`Output: ${name}`}>
            Output
          </a>
        )}
        <Remedy schedule={schedule} actions={actions} />
      </div>
    </li>
  );
}

function Remedy({ schedule, actions }: { schedule: Schedule; actions: ScheduleActions }) {
  const [problem, failure] = [problemOf(schedule), failureOf(schedule)];
  const button = (label: string, needs: "write" | "operate", action: () => unknown) => (
    <Button needs={needs} label={`${label}: ${nameOf(schedule)}`} action={async () => void (await action())}>
      {label}
    </Button>
  );
  const rerun = async () => {
    const { id } = await send<Api["Firing"]>("POST", `/v1/firings/${failure?.firing}/rerun`, { body: {} });
    toast(`Running ${nameOf(schedule)} again`, "info", firingHref(id));
  };
  if (problem === "errored") return button("Edit", "write", () => actions.edit(schedule));
  if (schedule.status.state === "paused") return button("Resume", "operate", () => actions.pause(schedule));
  if (problem === "waiting" || schedule.target.ping || schedule.after?.length) {
    return (
      <a class="button" href={problem === "waiting" ? href(["workers"]) : scheduleHref(nameOf(schedule))}>
        {problem === "waiting" ? "Workers" : "Open"}
      </a>
    );
  }
  return failure ? button("Run again", "operate", rerun) : button("Run now", "operate", () => actions.run(schedule));
}
