/** One open incident, with the actions that repair it. Alerts link to this page. */

import { useState } from "preact/hooks";
import { type Api, ApiError, get } from "../api/client";
import { Confirm } from "../form/form";
import { capitalize, count, dateTime, plural, zoneLabel } from "../format";
import { useLoad } from "../load";
import { firingHref, href, incidentHref, params, scheduleHref } from "../router";
import { Button } from "../ui/controls";
import {
  Condition,
  DismissButton,
  hasFailed,
  helpingPage,
  type Incident,
  isOneSchedule,
  NamespaceWarning,
  namespacesOf,
  sentence,
} from "../ui/incident";
import { Card, Empty, Facts, Notice, Page, Show } from "../ui/layout";
import { Linked } from "../ui/linked";
import { StatusText } from "../ui/status";
import { Table } from "../ui/table";
import { toast } from "../ui/toasts";
import { discardAll, endOf, errorOf, Letter, loadAll, RunFailing, schedulesOf, useReruns } from "./dead-letters";
import { PauseButton } from "./queues";
import { WithTimes } from "./schedule/explain";

import "../styles/attention.css";

const REFRESH_MS = 5_000;
/** The most dead letters that the page lists. The actions cover all. */
const LISTED = 50;

const STATES: Record<string, string> = {
  pending: "Pending: no notification channel has been alerted",
  flapping: "Flapping: it stays open until it is stable",
  dismissed: "Dismissed, but the problem lasts",
};

/** Limits a request to the incident, or to its part in one namespace. */
type Filter = { incident: string; namespace: string | null };
type Reload = () => Promise<void>;

/** Returns the incident with its newest dead letters, or `null` if it is not open. */
async function load(filter: Filter, signal: AbortSignal) {
  try {
    const path = `/v1/incidents/${encodeURIComponent(filter.incident)}`;
    const incident = await get<Incident>(path, { namespace: filter.namespace }, signal);
    if (incident.schedule_count === 0) return { incident };
    const letters = await get<Api["Page_DeadLetter"]>("/v1/dead_letters", { ...filter, limit: LISTED }, signal);
    return { incident, letters };
  } catch (error) {
    if (error instanceof ApiError && error.status === 404) return null;
    throw error;
  }
}

export function IncidentPage({ id }: { id: string }) {
  const namespace = params.value.get("namespace");
  const filter = { incident: id, namespace };
  const loaded = useLoad(`${id} ${namespace}`, (signal) => load(filter, signal), REFRESH_MS);
  const { data, reload } = loaded;
  const reruns = useReruns(reload);
  const start = href(["schedules"], { namespace });
  const help = data && helpingPage(data.incident);
  const actions = data && (
    <>
      {Boolean(data.letters?.items.length) && <RunFailing kind="primary" filter={filter} reruns={reruns} />}
      {help && (
        <a class="button" href={help[0]}>
          {help[1] === "Open" ? "Schedule" : help[1]}
        </a>
      )}
      <DismissButton incident={data.incident} namespace={namespace} reload={reload} />
    </>
  );
  return (
    <Page title={data ? `Incident: ${data.incident.subject}` : "Incident"} back={start} actions={actions}>
      {namespace && (
        <Notice icon="search" link={[incidentHref(id), "Show the whole incident"]}>
          This is only the part of the incident in the namespace <strong>{namespace}</strong>.
        </Notice>
      )}
      {reruns.notices}
      <Show of={loaded}>
        {(open) =>
          open ? (
            <>
              <WorkerNotice incident={open.incident} />
              <Summary incident={open.incident} />
              {open.letters && <DeadLetters {...open.letters} filter={filter} reload={reload} />}
            </>
          ) : (
            <div class="card" role="status">
              <Empty title={`This incident has ended${namespace ? ` in ${namespace}` : ""}`}>
                <p>
                  Its problems are over, or it was dismissed. If you expected it to be open, check that you have access
                  to its namespaces.
                </p>
                <a href={start}>See what needs attention now</a>
              </Empty>
            </div>
          )
        }
      </Show>
    </Page>
  );
}

function Summary({ incident }: { incident: Incident }) {
  const { id, state, detail, error, firing, description, since, schedules, machines } = incident;
  const namespaces = namespacesOf(schedules);
  const unnamed = incident.schedule_count - schedules.length;
  const links = (names: string[], hrefOf: (name: string) => string) =>
    names.map((name, place) => [
      place > 0 && ", ",
      <a key={name} href={hrefOf(name)}>
        {name}
      </a>,
    ]);
  const output = firing && (
    <a class="button" href={firingHref(firing)}>
      {hasFailed(incident) ? "Latest output" : "Show the firing"}
    </a>
  );
  const condition = (
    <StatusText status={state === "dismissed" ? "paused" : "failed"}>
      <Condition of={incident} />
    </StatusText>
  );
  const runbook = description && (
    <span class="runbook">
      <Linked text={description} />
    </span>
  );
  const affected = [links(schedules, scheduleHref), unnamed > 0 && ` and ${count(unnamed)} more`];
  return (
    <Card title="What is wrong" class="incident" actions={output}>
      <div class="body">
        <Facts
          facts={[
            ["Condition", condition],
            ["Error", error && <WithTimes key="error" text={error} />],
            ["Detail", sentence(detail)],
            ["State", STATES[state] ?? capitalize(state)],
            ["Since", since && `${dateTime(since)} ${zoneLabel(since)}`],
            ["Failed on", machines?.join(", ")],
            ["Schedules", schedules.length > 0 && affected],
            ["Namespaces", namespaces.length > 1 && links(namespaces, (name) => incidentHref(id, name))],
            [isOneSchedule(incident) ? "Description" : `Description of ${schedules[0]}`, runbook],
          ]}
        />
      </div>
    </Card>
  );
}

/** Offers to pause the worker to which the node has traced the failures, or to resume the one for which jobs wait. */
function WorkerNotice({ incident: { failing_worker, paused_worker, worker_queue } }: { incident: Incident }) {
  const name = failing_worker ?? paused_worker;
  const workers = useLoad(
    name ?? "",
    async (signal) => (name ? (await get<Api["Page_Worker"]>("/v1/workers", { limit: 1000 }, signal)).items : []),
    REFRESH_MS,
  );
  // Another team can have a worker of the same name in its own queue.
  const worker = workers.data?.find((worker) => worker.name === name && worker.queue === worker_queue);
  if (!worker) return null;
  const advice = worker.paused
    ? "It is paused, so jobs that run again go to other workers."
    : `If you pause it, it takes no new jobs from queue ${worker_queue}, also of schedules outside this incident.`;
  return (
    <Notice icon="warning" status="late" action={<PauseButton worker={worker} reload={workers.reload} />}>
      <strong>{failing_worker ? `The failures are only on worker ${name}.` : `Worker ${name} is paused.`}</strong>{" "}
      {failing_worker ? advice : "The runs wait until it is resumed."}
    </Notice>
  );
}

function DeadLetters(props: Api["Page_DeadLetter"] & { filter: Filter; reload: Reload }) {
  const { items, next_page_token: hasMore, filter, reload } = props;
  const [discarding, setDiscarding] = useState<Api["DeadLetter"][]>();
  const ask = async () => {
    const all = await loadAll(filter);
    if (all.length > 0) setDiscarding(all);
    else await reload();
  };
  const discard = async (letters: Api["DeadLetter"][]) => {
    toast(`Discarded ${plural(await discardAll({ ...filter, before: endOf(letters) }), "dead letter")}`);
    await reload();
  };
  if (items.length === 0) return null;
  const button = (
    <Button icon="trash" needs="operate" action={ask}>
      Discard all
    </Button>
  );
  return (
    <Card title="Dead letters" class="incident" actions={button}>
      {hasMore && <p class="about">These are the newest {LISTED}. The actions cover the older ones too.</p>}
      <Table
        label="Dead letters"
        items={items}
        keyOf={({ firing }) => firing}
        columns={[
          { title: "Schedule", cell: ({ schedule }) => <a href={scheduleHref(schedule)}>{schedule}</a> },
          { title: "Firing", class: "wide", cell: (letter) => <Letter letter={letter} withoutError /> },
          { title: "Error", class: "wide", cell: (letter) => <WithTimes text={errorOf(letter)} /> },
        ]}
      />
      {discarding && (
        <Confirm
          title={`Discard ${plural(discarding.length, "dead letter")} of this incident?`}
          confirm="Discard"
          danger
          action={() => discard(discarding)}
          onClose={() => setDiscarding(undefined)}
        >
          <p>
            They do not run again. The ledger keeps their history. A schedule that has no dead letter left counts as
            dismissed, which resolves its alert.
          </p>
          <NamespaceWarning schedules={schedulesOf(discarding)} />
        </Confirm>
      )}
    </Card>
  );
}
