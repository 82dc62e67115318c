/** The open incidents, as the node has grouped and sorted them: each with its cause, and the action that helps. */

import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { type Api, get } from "../../api/client";
import { nameOf } from "../../api/names";
import { capitalize, count, roughly } from "../../format";
import { firingHref, incidentHref, scheduleHref } from "../../router";
import { isNarrow, now } from "../../state";
import { Button } from "../../ui/controls";
import { ScheduleName } from "../../ui/firing-table";
import { failureOf, healthOf, Reason } from "../../ui/health";
import {
  Condition,
  DismissButton,
  hasFailed,
  helpingPage,
  type Incident,
  isOneSchedule,
  sentence,
} from "../../ui/incident";
import { Recent } from "../../ui/recent";
import { isBlocked, RerunButton, usePlan } from "../../ui/rerun";
import type { ScheduleActions } from "../../ui/schedule-actions";
import { StatusIcon, StatusText } from "../../ui/status";
import { alarm, FRESH_MS } from "../../vitals";
import { ScheduleLinks } from "../schedule/definition";
import { WithTimes } from "../schedule/explain";
import { Advisories } from "./advisories";
import type { Query, Schedule, ScheduleList } from "./list";

import "../../styles/attention.css";

/** The most schedules that are loaded. The filter of the list shows all. */
const LOADED = 100;
/** The most other schedules that a row names. */
const NAMED = 3;

export interface Problems {
  incidents: Incident[];
  /** The number of incidents that the node or the label filter has left out. */
  omitted: number;
  /** The unhealthy schedules. */
  schedules: Schedule[];
  hasMore: boolean;
  loadedAt: number;
}

/** Loads the incidents, and the unhealthy schedules unless `counts` has none. */
export async function loadProblems(
  query: Query,
  signal?: AbortSignal,
  counts?: Api["ScheduleCounts"],
): Promise<Problems> {
  const unhealthy = { ...query, status: "unhealthy", recent: true, limit: LOADED };
  const [{ items, more }, page] = await Promise.all([
    get<Api["Incidents"]>("/v1/incidents", { namespace: query.namespace }, signal),
    counts?.unhealthy === 0 ? undefined : get<Api["Page_Schedule"]>("/v1/schedules", unhealthy, signal),
  ]);
  const schedules = page?.items ?? [];
  const names = new Set(schedules.map(nameOf));
  const incidents = items.filter(
    (it) => !query.label || it.kind !== "schedule" || it.schedules.some((name) => names.has(name)),
  );
  const omitted = more + items.length - incidents.length;
  return { incidents, omitted, schedules, hasMore: Boolean(page?.next_page_token), loadedAt: Date.now() };
}

interface Context {
  namespace: string | null;
  actions: ScheduleActions;
  reload: () => Promise<void>;
}

interface Verdict {
  loadedAt: number;
  advisories: Api["Advisory"][];
  /** False until the advisories and the missed runs have been loaded. */
  isChecked: boolean;
}

export function Attention(props: Problems & Context & Verdict & { list: ScheduleList }) {
  const { incidents, omitted, schedules, list, advisories, namespace } = props;
  const [isOpen, setOpen] = useState(false);
  const rows = list.rows.value;
  const advice = <Advisories items={advisories} namespace={namespace} />;
  if (incidents.length === 0)
    return (
      <>
        {omitted === 0 && rows.length > 0 && <AllWell {...props} />}
        {advice}
      </>
    );
  // On a phone, the incidents and the advisories together would leave no room for the list.
  const isFolded = isNarrow.value && advisories.length > 0;
  const most = isNarrow.value ? 2 : 5;
  const named = (name: string) =>
    schedules.find((schedule) => nameOf(schedule) === name) ?? rows.find((row) => row.name === name)?.schedule.value;
  const card = (
    <section class="card attention" aria-label="Needs attention">
      <header>
        <h2>
          Needs attention <span class="failed">{count(incidents.length)}</span>
          {omitted > 0 && ` of ${count(incidents.length + omitted)}`}
        </h2>
        <div class="actions">
          {(incidents.length > most || isFolded) && (
            <Button kind="quiet" aria-expanded={isOpen} onClick={() => setOpen(!isOpen)}>
              {isOpen ? "Show fewer" : isFolded ? "Show more" : `Show all ${count(incidents.length)}`}
            </Button>
          )}
        </div>
      </header>
      <ul>
        {(isOpen ? incidents : incidents.slice(0, most)).map((incident) => (
          <Item key={incident.id} {...props} incident={incident} schedule={named(incident.subject)} />
        ))}
      </ul>
    </section>
  );
  return (
    <>
      {card}
      {(isOpen || !isFolded) && advice}
    </>
  );
}

function AllWell({ loadedAt, advisories, isChecked }: Verdict) {
  if (alarm.value) return null;
  const age = now.value - loadedAt;
  if (age < FRESH_MS && advisories.length > 0) return null;
  return (
    <p class="all-well">
      {age < FRESH_MS ? (
        <StatusText status={isChecked ? "ok" : "waiting"}>
          {isChecked ? "Nothing needs attention" : "Checking …"}
        </StatusText>
      ) : (
        <StatusText status="waiting">Health not updated for {roughly(age)}</StatusText>
      )}
    </p>
  );
}

function Item({
  incident,
  schedule,
  namespace,
  actions,
  reload,
}: Context & { incident: Incident; schedule?: Schedule }) {
  const { id, state, subject, reason, detail, error, firing, description, schedules } = incident;
  const isSchedule = isOneSchedule(incident);
  const named = schedules.filter((name) => name !== subject).slice(0, NAMED);
  const others = incident.schedule_count - Number(isSchedule);
  const isFailure = hasFailed(incident);
  const failures = schedule?.status.consecutive_failures ?? 0;
  const notes = [
    isFailure && failures > 1 && `${count(failures)} in a row`,
    schedule?.status.silence && "silenced",
    ["flapping", "dismissed"].includes(state) && state,
  ];
  // A schedule that flaps or is paused can have an incident without being unhealthy.
  const isCurrent = schedule && healthOf(schedule).reason === reason;
  const ownPage = incidentHref(id, namespace);
  const [page, pageName] = helpingPage(incident) ?? [ownPage, "Open"];
  const link = firing ? firingHref(firing) : page;
  const open = (
    <a class="button" href={page}>
      {pageName}
    </a>
  );
  return (
    <li>
      <StatusIcon status={state === "dismissed" ? "paused" : "failed"} label="Incident" />
      <div class="who">
        <a href={isSchedule ? scheduleHref(subject) : page}>
          {isSchedule ? <ScheduleName name={subject} /> : <strong>{capitalize(subject)}</strong>}
        </a>
        {isSchedule && others > 0 && ` ${isFailure ? "failed, and " : ""}blocks\u00a0${count(others)}`}
        <small>
          <Condition of={incident} />
          {notes.map((note) => note && ` · ${note}`)}
          {" · "}
          <a href={ownPage} aria-label={`Details: ${subject}`}>
            Details
          </a>
        </small>
      </div>
      <div class="why">
        <a data-row href={link}>
          {isCurrent ? <Reason schedule={schedule} /> : error ? <WithTimes text={error} /> : sentence(detail)}
        </a>
        {isSchedule && !isCurrent && error && <small>{sentence(detail)}</small>}
        {others > 0 && (
          <small>
            {isSchedule ? "Blocked: " : "Affected: "}
            <ScheduleLinks names={named} />
            {others > NAMED && ` and ${count(others - NAMED)} more`}
          </small>
        )}
        {description && (
          <small class="runbook" title={description}>
            {description}
          </small>
        )}
      </div>
      {schedule && <Recent schedule={schedule} />}
      <div class="remedy">
        {isFailure && (
          <a class="button quiet" href={link} aria-label={`Output: ${subject}`}>
            Output
          </a>
        )}
        <DismissButton kind="quiet" incident={incident} namespace={namespace} reload={reload} />
        {isCurrent ? <Remedy schedule={schedule} actions={actions} fallback={open} /> : open}
      </div>
    </li>
  );
}

function Remedy({ schedule, actions, fallback }: { schedule: Schedule; actions: ScheduleActions; fallback: VNode }) {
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
  return fallback;
}
