/** Queues with their limits, the workers that serve them, and the hosts of webhooks. */

import { useState } from "preact/hooks";
import { type Api, get, send } from "../api/client";
import { Confirm } from "../form/form";
import { capitalize, count, plural } from "../format";
import { useLoad } from "../load";
import { firingHref } from "../router";
import { isBound, owns } from "../state";
import { Button } from "../ui/controls";
import { holderOf } from "../ui/firing-table";
import { Ago, Card, Empty, Notice, Page, Show } from "../ui/layout";
import { Menu, type MenuItem } from "../ui/overlays";
import { type Status, StatusText } from "../ui/status";
import { Table } from "../ui/table";
import { toast } from "../ui/toasts";
import { AddWorkerDialog } from "./queues/add-worker";
import { LimitsDialog, PauseDialog, periodText } from "./queues/dialogs";
import "../styles/operations.css";

type Queue = Api["Queue"];
type Worker = Api["Worker"];

const namespacesText = ({ namespaces }: Queue | Worker) => namespaces?.join(", ") || "All";
const isGone = ({ state }: Worker) => state === "away" || state === "stopped";
const titleOf = ({ queue, name }: Worker) => `${name} in ${queue}`;
const workerPath = ({ queue, name }: Worker) => `/v1/queues/${queue}/workers/${encodeURIComponent(name)}`;

/** Counts the workers in service. A team does not see all workers of a queue that is open to every namespace. */
function countWorkers({ name, namespaces }: Queue, workers: Worker[] | undefined): number | undefined {
  if (isBound() && !namespaces?.length) return undefined;
  return workers?.filter((worker) => worker.queue === name && !isGone(worker) && !worker.paused).length;
}

/** The most queues without a worker that have a notice. The table has all. */
const NOTICES = 3;

export function QueuesPage() {
  const queues = useLoad("queues", (signal) => get<Api["Page_Queue"]>("/v1/queues", { limit: 1000 }, signal), 2_000);
  const workers = useLoad(
    "workers",
    (signal) => get<Api["Page_Worker"]>("/v1/workers", { limit: 1000 }, signal),
    3_000,
  );
  const running = useLoad(
    "running",
    (signal) => get<Api["Page_Firing"]>("/v1/firings", { state: "running", limit: 200 }, signal),
    3_000,
  );
  /** The queue for which the user adds a worker. */
  const [adding, setAdding] = useState<string>();
  const withoutWorker = queues.data?.items.filter(({ state }) => state === "no_worker") ?? [];
  const remedy = (queue: string) => {
    const paused = workers.data?.items.find((worker) => worker.queue === queue && worker.paused && worker.may_manage);
    if (!paused) return <Button onClick={() => setAdding(queue)}>Add a worker for {queue}</Button>;
    const resume = async () => {
      await send("POST", `${workerPath(paused)}/resume`);
      await workers.reload();
    };
    return (
      <Button once needs="operate" action={resume}>
        Resume worker {paused.name}
      </Button>
    );
  };
  const add = (
    <Button icon="plus" onClick={() => setAdding("default")}>
      Add a worker
    </Button>
  );
  return (
    <Page title="Workers and queues">
      {withoutWorker.slice(0, NOTICES).map(({ name, depth }) => (
        <Notice key={name} icon="warning" status="failed" action={remedy(name)}>
          <strong>No worker takes the firings of queue {name}.</strong> {plural(depth, "firing is", "firings are")}{" "}
          waiting.
        </Notice>
      ))}
      <Card title="Workers" actions={add}>
        <Show of={workers}>
          {({ items }) => <Workers items={items} running={running.data?.items ?? []} reload={workers.reload} />}
        </Show>
      </Card>
      <Queues list={queues} workers={workers.data?.items} />
      {!isBound() && <HostsCard />}
      {adding !== undefined && <AddWorkerDialog queue={adding} onClose={() => setAdding(undefined)} />}
    </Page>
  );
}

const QUEUE_STATES: Record<string, [Status, string]> = {
  paused: ["paused", "Paused"],
  no_worker: ["failed", "No worker"],
  throttled: ["late", "Throttled"],
  limited: ["late", "Limit reached"],
  open: ["ok", "Open"],
};

function rateText({ rate, burst }: Queue): string {
  if (!rate) return "No limit";
  if (!burst) return `${count(rate.count)} in any ${periodText(rate.per)}`;
  return `${count(rate.count)} per ${periodText(rate.per)}, burst ${count(burst)}`;
}

type Action = { kind: "pause" | "limits" | "reset"; queue: Queue };

function Queues({ list, workers }: { list: ReturnType<typeof useLoad<Api["Page_Queue"]>>; workers?: Worker[] }) {
  const [action, setAction] = useState<Action>();
  const done = (text: string) => {
    toast(text);
    return list.reload();
  };
  const resume = async ({ name }: Queue) => {
    await send("POST", `/v1/queues/${name}/resume`, { body: {} });
    await done(`Queue ${name} resumed`);
  };
  const close = () => setAction(undefined);
  const open = (kind: Action["kind"], queue: Queue) => () => setAction({ kind, queue });
  const menu = (queue: Queue): MenuItem[] => [
    queue.paused
      ? { label: "Resume", icon: "play", needs: "operate", onSelect: () => resume(queue) }
      : { label: "Pause …", icon: "pause", needs: "operate", onSelect: open("pause", queue) },
    { label: "Edit limits …", icon: "edit", needs: "write", onSelect: open("limits", queue) },
    { label: "Reset …", icon: "refresh", needs: "write", disabled: !queue.updated_at, onSelect: open("reset", queue) },
  ];
  return (
    <Card title="Queues">
      <Show of={list}>
        {({ items }) => (
          <Table
            label="Queues"
            items={items}
            keyOf={({ name }) => name}
            columns={[
              {
                title: "Queue",
                cell: (queue) => (
                  <>
                    <strong>{queue.name}</strong>
                    {queue.paused && (
                      <small>
                        Paused by {queue.paused.by} <Ago at={queue.paused.at} />
                        {queue.paused.note && `: ${queue.paused.note}`}
                      </small>
                    )}
                    {queue.throttled?.slice(0, 3).map(({ namespace, host, until }) => (
                      <small key={`${namespace} ${host}`}>
                        {host} has asked {namespace} to wait; continues <Ago at={until} />
                      </small>
                    ))}
                  </>
                ),
              },
              {
                title: "State",
                cell: ({ state }) => {
                  const [status, label] = QUEUE_STATES[state ?? ""] ?? ["waiting", state];
                  return <StatusText status={status}>{label}</StatusText>;
                },
              },
              { title: "Namespaces", cell: namespacesText },
              { title: "Waiting", class: "number", cell: ({ depth }) => count(depth) },
              { title: "Oldest", cell: ({ oldest_waiting_since: at }) => <Ago at={at} /> },
              {
                title: "Running",
                class: "number",
                cell: ({ leased, max_in_flight: most, max_in_flight_per_key: perKey }) => (
                  <>
                    {most ? `${count(leased)} of ${count(most)}` : count(leased)}
                    {perKey > 1 && <small>up to {count(perKey)} per concurrency key</small>}
                  </>
                ),
              },
              { title: "Rate limit", cell: rateText },
              { title: "Workers", class: "number", cell: (queue) => countWorkers(queue, workers) ?? "–" },
              {
                title: "",
                cell: (queue) => owns(queue.name) && <Menu label={`Actions for ${queue.name}`} items={menu(queue)} />,
              },
            ]}
          >
            <Empty title="No queues">
              <p>A queue appears here when a schedule runs a command or has a queue as its target.</p>
            </Empty>
          </Table>
        )}
      </Show>
      {action?.kind === "pause" && <PauseDialog queue={action.queue} onDone={done} onClose={close} />}
      {action?.kind === "limits" && <LimitsDialog queue={action.queue} onDone={done} onClose={close} />}
      {action?.kind === "reset" && (
        <Confirm
          title={`Reset ${action.queue.name}?`}
          confirm="Reset"
          action={() =>
            send("DELETE", `/v1/queues/${action.queue.name}`).then(() =>
              done(`Queue ${action.queue.name} has the default limits`),
            )
          }
          onClose={close}
        >
          <p>
            The queue gets the default limits, all namespaces may use it, and it is resumed if it was paused. Its
            waiting firings stay.
          </p>
        </Confirm>
      )}
    </Card>
  );
}

/** A worker has a row for each of its queues, because another queue can have another worker of the same name. */
function Workers({
  items,
  running,
  reload,
}: {
  items: Worker[];
  running: Api["Firing"][];
  reload: () => Promise<void>;
}) {
  const [forgotten, setForgotten] = useState<Worker>();
  const forget = async (worker: Worker) => {
    await send("POST", `${workerPath(worker)}/forget`);
    toast(`Worker ${titleOf(worker)} forgotten`);
    await reload();
  };
  return (
    <>
      <Table
        label="Workers"
        items={items.toSorted((one, other) => one.name.localeCompare(other.name))}
        keyOf={workerPath}
        columns={[
          {
            title: "Worker",
            cell: ({ name, client, shared_name: isShared }) => (
              <>
                <strong>{name}</strong>
                <small>{client}</small>
                {isShared && (
                  <>
                    <StatusText status="late">Same name twice</StatusText>
                    <small>Several processes use this name and count as one worker. Give each its own name.</small>
                  </>
                )}
              </>
            ),
          },
          { title: "Queue", cell: ({ queue }) => queue },
          {
            title: "State",
            class: items.some(({ failing }) => failing) ? "wide" : "",
            cell: (worker) => <WorkerState {...worker} />,
          },
          { title: "Namespaces", cell: namespacesText },
          { title: "Running now", class: "wide", cell: (worker) => <Running worker={worker} all={running} /> },
          { title: "Labels", cell: ({ labels }) => <Labels of={labels} /> },
          { title: "Last seen", cell: ({ last_seen_at: at }) => <Ago at={at} /> },
          {
            title: "",
            class: "buttons",
            cell: (worker) => (
              <>
                {worker.may_manage && isGone(worker) && (
                  <Button needs="operate" label={`Forget ${titleOf(worker)}`} onClick={() => setForgotten(worker)}>
                    Forget
                  </Button>
                )}
                <PauseButton worker={worker} reload={reload} />
              </>
            ),
          },
        ]}
      >
        <Empty title="No workers in the last 10 minutes">
          <p>A worker is the process that runs commands on one of your machines. Select “Add a worker” to start one.</p>
        </Empty>
      </Table>
      {forgotten && (
        <Confirm
          title={`Forget ${titleOf(forgotten)}?`}
          confirm="Forget"
          danger
          action={() => forget(forgotten)}
          onClose={() => setForgotten(undefined)}
        >
          <p>
            It is no longer listed or reported, and schedules that run on every worker no longer expect it. It appears
            again when it asks for work.
          </p>
        </Confirm>
      )}
    </>
  );
}

function Running({ worker, all }: { worker: Worker; all: Api["Firing"][] }) {
  const isOwn = ({ queue, attempts }: Api["Firing"]) =>
    queue === worker.queue && attempts.map(holderOf).at(-1) === worker.name;
  const firings = all.filter(isOwn).slice(0, 5);
  const more = worker.running - firings.length;
  return (
    <span class="chips">
      {firings.map(({ id, schedule, attempts }) => (
        <a key={id} class="chip" href={firingHref(id)}>
          {schedule ?? id} <span class="muted">started </span>
          <Ago at={attempts.at(-1)?.started_at} />
        </a>
      ))}
      {more > 0 ? (
        <span class="muted">{firings.length > 0 ? `and ${count(more)} more` : plural(more, "firing")}</span>
      ) : (
        firings.length === 0 && <span class="muted">Nothing</span>
      )}
    </span>
  );
}

/** Pauses a worker in one queue, or resumes it. Hidden if the worker also serves namespaces that the user lacks. */
export function PauseButton({ worker, reload }: { worker: Worker; reload: () => Promise<void> }) {
  if (!worker.may_manage) return null;
  const verb = worker.paused ? "Resume" : "Pause";
  const change = async () => {
    await send("POST", `${workerPath(worker)}/${verb.toLowerCase()}`);
    toast(`Worker ${titleOf(worker)} ${worker.paused ? "resumed" : "paused. Its running jobs continue."}`);
    await reload();
  };
  return (
    <Button once needs="operate" label={`${verb} ${titleOf(worker)}`} action={change}>
      {verb}
    </Button>
  );
}

const WORKER_STATES: Record<string, Status> = {
  ready: "ok",
  busy: "running",
  paused: "paused",
  stopped: "cancelled",
  away: "failed",
  failing: "failed",
};

function WorkerState(worker: Worker) {
  const { state, paused, failing } = worker;
  const shown = failing && !paused && !isGone(worker) ? "failing" : state;
  return (
    <>
      <StatusText status={WORKER_STATES[shown] ?? "waiting"}>{capitalize(shown)}</StatusText>
      {paused && (
        <small>
          {state !== "paused" && "Paused "}by {paused.by} <Ago at={paused.since} />
        </small>
      )}
      {failing && (
        <small>
          It fails jobs of {failing.namespaces.join(", ")} that succeed elsewhere, and is served last. Noticed{" "}
          <Ago at={failing.since} />.
        </small>
      )}
    </>
  );
}

function Labels({ of }: { of: Record<string, string> }) {
  const all = Object.entries(of);
  if (all.length === 0) return <span class="muted">None</span>;
  return (
    <span class="chips">
      {all.map(([key, value]) => (
        <span key={key} class="chip">
          {key}={value}
        </span>
      ))}
    </span>
  );
}

const HOST_STATES: Record<string, [Status, string]> = {
  closed: ["ok", "Responding"],
  returning: ["running", "Recovering"],
  half_open: ["waiting", "Probing"],
  open: ["failed", "Not responding"],
};

function HostsCard() {
  const hosts = useLoad("hosts", (signal) => get<Api["WebhookHostList"]>("/v1/hosts", {}, signal), 3_000);
  return (
    <Card title="Webhook hosts">
      <Show of={hosts}>{(list) => <Hosts {...list} />}</Show>
    </Card>
  );
}

function Hosts({ node, items }: Api["WebhookHostList"]) {
  return (
    <Table
      label="Webhook hosts"
      items={items}
      keyOf={({ host }) => host}
      columns={[
        { title: "Host", cell: ({ host }) => <strong>{host}</strong> },
        {
          title: "State",
          cell: ({ state, failures, failing_since: since }) => {
            const [status, label] = HOST_STATES[state] ?? ["waiting", state];
            return (
              <>
                <StatusText status={status}>{label}</StatusText>
                {failures > 0 && (
                  <small>
                    {plural(failures, "failure")}, the first <Ago at={since} />
                  </small>
                )}
              </>
            );
          },
        },
        { title: "Active requests", class: "number", cell: ({ in_flight: active }) => count(active) },
        { title: "Waiting firings", class: "number", cell: ({ waiting }) => count(waiting) },
        { title: "Next attempt", cell: ({ open_until: at }) => <Ago at={at} /> },
      ]}
    >
      <Empty title="No webhooks">
        <p>Node {node} is not sending any webhooks, and no host has failed to respond. Each node has its own list.</p>
      </Empty>
    </Table>
  );
}
