/** The schedules that need a person: each with its reason, and the action that helps. */

import { useState } from "preact/hooks";
import { type Api, get } from "../../api/client";
import { nameOf } from "../../api/names";
import { count, roughly } from "../../format";
import { firingHref, href, scheduleHref } from "../../router";
import { cluster, now } from "../../state";
import { Button } from "../../ui/controls";
import { ScheduleName } from "../../ui/firing-table";
import { canDismiss, failureOf, healthOf, isAboutWorkers, Reason, reasonLabel } from "../../ui/health";
import { Notice } from "../../ui/layout";
import { Recent } from "../../ui/recent";
import { isBlocked, RerunButton, usePlan } from "../../ui/rerun";
import type { ScheduleActions } from "../../ui/schedule-actions";
import { StatusIcon, StatusText } from "../../ui/status";
import { alarm, FRESH_MS } from "../../vitals";
import { sentence } from "../cluster";
import type { Query, Schedule } from "./list";

import "../../styles/attention.css";

/** The most schedules that are loaded. The filter of the list shows all. */
const LOADED = 100;
/** The most other schedules that a row names. */
const NAMED = 3;

export interface Problems {
  schedules: Schedule[];
  hasMore: boolean;
  loadedAt: number;
}

/** Loads the unhealthy schedules. The request searches all schedules, so it is left out if `counts` has none. */
export async function loadProblems(
  query: Query,
  signal?: AbortSignal,
  counts?: Api["ScheduleCounts"],
): Promise<Problems> {
  if (counts?.unhealthy === 0) return { schedules: [], hasMore: false, loadedAt: Date.now() };
  const page = await get<Api["Page_Schedule"]>(
    "/v1/schedules",
    { ...query, status: "unhealthy", recent: true, limit: LOADED },
    signal,
  );
  return { schedules: page.items, hasMore: Boolean(page.next_page_token), loadedAt: Date.now() };
}

/** The schedules with one cause. */
interface Group {
  schedule: Schedule;
  others: Schedule[];
  /** False if the cause is not among the schedules, such as a paused one. */
  isCause: boolean;
}

/** Returns a group for each first cause, the largest one first. */
function groupsOf(schedules: Schedule[]): Group[] {
  const causes = new Map(schedules.map((schedule) => [nameOf(schedule), healthOf(schedule).cause]));
  const firstCause = (name: string, seen: string[]): string => {
    const cause = causes.get(name);
    return cause && !seen.includes(name) ? firstCause(cause, [...seen, name]) : name;
  };
  const members = new Map<string, [Schedule, ...Schedule[]]>();
  for (const schedule of schedules) {
    const cause = firstCause(nameOf(schedule), []);
    const found = members.get(cause);
    if (!found) members.set(cause, [schedule]);
    else if (cause === nameOf(schedule)) found.unshift(schedule);
    else found.push(schedule);
  }
  return [...members]
    .map(([cause, [schedule, ...others]]) => ({ schedule, others, isCause: causes.has(cause) }))
    .sort((one, other) => other.others.length - one.others.length);
}

/** Returns `most` of the groups. Each reason gets a row before any gets a second one. */
function sample(groups: Group[], most: number): Group[] {
  const reason = ({ schedule }: Group) => healthOf(schedule).reason;
  const turn = (group: Group) => groups.filter((one) => reason(one) === reason(group)).indexOf(group);
  const chosen = groups.toSorted((one, other) => turn(one) - turn(other)).slice(0, most);
  return groups.filter((group) => chosen.includes(group));
}

interface AttentionProps extends Problems {
  /** The number of rows before the user asks for all. */
  most: number;
  namespace: string | null;
  actions: ScheduleActions;
}

export function Attention({ schedules, hasMore, loadedAt, most, namespace, actions }: AttentionProps) {
  const [isOpen, setOpen] = useState(false);
  if (schedules.length === 0 && !hasMore) return <AllWell loadedAt={loadedAt} />;
  const groups = groupsOf(schedules);
  const total = `${count(schedules.length)}${hasMore ? "+" : ""}`;
  return (
    <section class="card attention" aria-label="Needs attention">
      <header>
        <h2>
          Needs attention <span class="failed">{total}</span>
        </h2>
        <div class="actions">
          {hasMore && <a href={href(["schedules"], { status: "unhealthy", namespace })}>All unhealthy</a>}
          {groups.length > most && (
            <Button kind="quiet" aria-expanded={isOpen} onClick={() => setOpen(!isOpen)}>
              {isOpen ? "Show fewer" : `Show all ${total}`}
            </Button>
          )}
        </div>
      </header>
      <ul>
        {(isOpen ? groups : sample(groups, most)).map((group) => (
          <Item key={group.schedule.uid} {...group} actions={actions} />
        ))}
      </ul>
    </section>
  );
}

/** Returns the problems of the cluster as a whole. Those of one node are on the page Cluster. */
const clusterProblems = () => cluster.value?.problems?.filter(({ node }) => node == null) ?? [];
/** The kinds that have a banner on every page. */
const IN_BANNER = ["jobs_stopped", "restore_held"];

export function ClusterProblems() {
  const problems = clusterProblems().filter(({ kind }) => !IN_BANNER.includes(kind));
  return (
    <>
      {problems.map(({ kind, id, detail }) => (
        <Notice key={`${kind} ${id}`} icon="warning" status="failed">
          {sentence(detail)}
        </Notice>
      ))}
    </>
  );
}

function AllWell({ loadedAt }: { loadedAt: number }) {
  if (alarm.value || clusterProblems().length > 0) return null;
  const age = now.value - loadedAt;
  return (
    <p class="all-well">
      {age < FRESH_MS ? (
        <StatusText status="ok">Nothing needs attention</StatusText>
      ) : (
        <StatusText status="waiting">Health not updated for {roughly(age)}</StatusText>
      )}
    </p>
  );
}

/** Only this text is drawn again each second. */
const Since = ({ at }: { at: string }) => <> for {roughly(now.value - Date.parse(at))}</>;

function Item({ schedule, others, isCause, actions }: Group & { actions: ScheduleActions }) {
  const { consecutive_failures: failures, silence } = schedule.status;
  const { reason, since, firing } = healthOf(schedule);
  const [name, failure] = [nameOf(schedule), failureOf(schedule)];
  const notes = [failure && failures > 1 && `${count(failures)} in a row`, silence && "silenced"];
  const link = firing ? firingHref(firing) : scheduleHref(name);
  return (
    <li>
      <StatusIcon status="failed" label="Unhealthy" />
      <div class="who">
        <a href={scheduleHref(name)}>
          <ScheduleName name={name} />
        </a>
        {isCause && others.length > 0 && ` ${failure ? "failed, and " : ""}blocks\u00a0${count(others.length)}`}
        <small>
          {reason === "failed" ? "Failing" : reasonLabel(schedule)}
          {since && <Since at={since} />}
          {notes.map((note) => note && ` · ${note}`)}
        </small>
      </div>
      <div class="why">
        <a data-row href={link}>
          <Reason schedule={schedule} />
        </a>
        {others.length > 0 && (
          <small>
            {isCause ? "Blocked: " : "With the same cause: "}
            {others
              .slice(0, NAMED)
              .map(nameOf)
              .map((other, place) => [
                place > 0 && ", ",
                <a key={other} href={scheduleHref(other)}>
                  {other}
                </a>,
              ])}
            {others.length > NAMED && ` and ${count(others.length - NAMED)} more`}
          </small>
        )}
      </div>
      <Recent schedule={schedule} />
      <div class="remedy">
        {failure && (
          <a class="button quiet" href={link} aria-label={`Output: ${name}`}>
            Output
          </a>
        )}
        {canDismiss(schedule) && (
          <Button kind="quiet" needs="operate" label={`Dismiss: ${name}`} onClick={() => actions.dismiss(schedule)}>
            Dismiss
          </Button>
        )}
        <Remedy schedule={schedule} actions={actions} />
      </div>
    </li>
  );
}

function Remedy({ schedule, actions }: { schedule: Schedule; actions: ScheduleActions }) {
  const [{ reason }, failure] = [healthOf(schedule), failureOf(schedule)];
  const button = (label: string, needs: "write" | "operate", action: () => unknown) => (
    <Button needs={needs} label={`${label}: ${nameOf(schedule)}`} action={async () => void (await action())}>
      {label}
    </Button>
  );
  const { running, queued, waiting, last } = schedule.status;
  const failed = reason === "failed" && !schedule.target.ping ? failure : undefined;
  // A re-run by another user changes these numbers.
  const plan = usePlan(failed, [running, queued, waiting, last?.firing]);
  if (reason === "errored") return button("Edit", "write", () => actions.edit(schedule));
  if (reason === "paused_by_rule") return button("Resume", "operate", () => actions.pause(schedule));
  if (failed && (plan.data?.running || !isBlocked(plan.data)))
    return <RerunButton id={failed} plan={plan} of={nameOf(schedule)} />;
  if (!schedule.target.ping && !schedule.after?.length && ["no_success", "too_late", "dropped"].includes(reason ?? ""))
    return button("Run now", "operate", () => actions.run(schedule));
  const [link, text] = isAboutWorkers(schedule)
    ? [href(["workers"]), "Workers"]
    : [scheduleHref(nameOf(schedule)), "Open"];
  return (
    <a class="button" href={link}>
      {text}
    </a>
  );
}
