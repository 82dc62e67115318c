/** The nodes of the cluster, its leaders, and the times without one. */

import { useState } from "preact/hooks";
import { type Api, get, send } from "../api/client";
import { Confirm } from "../form/form";
import { count, dateTime, duration, plural } from "../format";
import { useLoad } from "../load";
import { cluster, problem } from "../state";
import { Button } from "../ui/controls";
import { Icon } from "../ui/icons";
import { sentence } from "../ui/incident";
import { Ago, Card, Empty, Failure, Figures, Page } from "../ui/layout";
import { Menu } from "../ui/overlays";
import { StatusIcon, StatusText } from "../ui/status";
import { Table } from "../ui/table";
import { toast } from "../ui/toasts";
import { check } from "../vitals";
import { Backups } from "./cluster/backups";
import { Leaders } from "./cluster/leaders";
import { Outages } from "./cluster/outages";
import "../styles/operations.css";

type Cluster = Api["Cluster"];
type Node = Api["Node"];
type Action = { kind: "transfer"; to?: number } | { kind: "remove"; node: Node } | { kind: "clock" };

const PROBLEMS: Record<string, string> = {
  starting: "Starting",
  detached: "No contact with the leader",
  empty: "Has lost its data",
  foreign: "Belongs to another cluster",
  reverted: "Has an old copy of its data",
};

export function ClusterPage() {
  const [action, setAction] = useState<Action>();
  const state = cluster.value;
  const outages = useLoad(String(state?.epoch), (signal) => get<Api["Page_Outage"]>("/v1/outages", { limit: 20 }, signal), 30_000);
  if (!state) return <Page title="Cluster">{problem.value ? <Failure error={problem.value} retry={check} /> : <Empty title="Loading …" />}</Page>;
  const healthy = state.leader === null || state.leader === undefined || state.committing === false ? "failed" : state.nodes.some((node) => node.reachable === false || node.problem) ? "late" : "ok";
  return (
    <Page
      title={`Cluster ${state.name}`}
      actions={
        state.nodes.length > 1 && (
          <Button needs="admin" onClick={() => setAction({ kind: "transfer" })}>
            Transfer leadership
          </Button>
        )
      }
    >
      <Card>
        <p class="cluster-summary">
          <StatusIcon status={healthy} /> {sentence(state.summary)} <span class="muted">Cluster {state.name}</span>
        </p>
        <Figures
          figures={[
            ["Leader", state.leader ? `Node ${state.leader}` : "None", `Term ${state.term}`],
            ["Schedules", count(state.schedules), "In all namespaces"],
            ["Active firings", count(state.live_firings), "Waiting or running"],
            ["Ledger rows", count(state.ledger.rows), state.ledger.floor > 0 ? "Older rows have expired" : "All are kept"],
            ["Version", state.version, `Data format ${state.format_version}`],
          ]}
        />
      </Card>
      {state.warnings.length > 0 && (
        <Card title={plural(state.warnings.length, "warning")}>
          <ul class="warnings">
            {state.warnings.map((warning) => (
              <li key={warning}>
                <Icon name="warning" />
                <span>{sentence(warning)}</span>
                {warning.includes("accept-clock") && (
                  <Button needs="admin" onClick={() => setAction({ kind: "clock" })}>
                    Accept the clock
                  </Button>
                )}
              </li>
            ))}
          </ul>
        </Card>
      )}
      <Card title="Nodes">
        <Nodes of={state} onAction={setAction} />
      </Card>
      <Backups />
      <Leaders cluster={state} outages={outages.data?.items ?? []} />
      <Outages outages={outages} isStopped={healthy === "failed"} />
      {action && <ActionDialog action={action} cluster={state} onClose={() => setAction(undefined)} />}
    </Page>
  );
}

function Nodes({ of: { node: own, leader, nodes }, onAction }: { of: Cluster; onAction: (action: Action) => void }) {
  return (
    <Table
      label="Nodes"
      items={nodes}
      keyOf={({ id }) => id}
      columns={[
        {
          title: "Node",
          cell: ({ id, api_address: address }) => (
            <>
              <strong>Node {id}</strong>
              <small>{id === own ? `${address} · this page` : <a href={`${address}/#/cluster`}>{address}</a>}</small>
            </>
          ),
        },
        {
          title: "State",
          cell: ({ reachable, problem: why }) => <StatusText status={why || reachable === false ? "failed" : reachable ? "ok" : "waiting"}>{PROBLEMS[why?.kind ?? ""] ?? (why || reachable === false ? "Unreachable" : reachable ? "Up" : "Unknown")}</StatusText>,
        },
        { title: "Role", cell: ({ id, role }) => (id === leader ? <strong>Leader</strong> : role === "learner" ? "Learner (no vote)" : "Follower") },
        // Only the leader has the positions of the others.
        ...(own === leader ? [{ title: "Log", cell: ({ lag }: Node) => (typeof lag !== "number" ? "–" : lag < 100 ? "Up to date" : `${plural(lag, "entry", "entries")} behind`) }] : []),
        { title: "Round trip", cell: ({ reachable, round_trip_ms: millis }) => (!reachable || typeof millis !== "number" ? "–" : millis < 1 ? "< 1 ms" : `${millis} ms`) },
        { title: "Clock offset", cell: ({ id, reachable, clock_offset_ms: offset }) => (id === own ? "Reference" : !reachable || typeof offset !== "number" ? "–" : Math.abs(offset) < 10 ? "In sync" : `${duration(offset)} ${offset > 0 ? "ahead" : "behind"}`) },
        { title: "Free disk", cell: ({ free_disk_bytes: bytes }) => (typeof bytes === "number" ? `${(bytes / 1e9).toFixed(1)} GB` : "–") },
        { title: "Time zone data", cell: ({ tzdb_version: version }) => version ?? "–" },
        { title: "Certificate", cell: ({ certificate_expires_at: at }) => (at ? <>Expires <Ago at={at} /></> : "No TLS") },
        {
          title: "",
          cell: (node) =>
            nodes.length > 1 && (
              <Menu
                label={`Actions for node ${node.id}`}
                items={[
                  { label: "Make it the leader …", needs: "admin", disabled: node.id === leader || node.role === "learner" || node.reachable === false, onSelect: () => onAction({ kind: "transfer", to: node.id }) },
                  { label: "Remove …", icon: "trash", danger: true, needs: "admin", onSelect: () => onAction({ kind: "remove", node }) },
                ]}
              />
            ),
        },
      ]}
    />
  );
}

function ActionDialog({ action, cluster: { leader, wall_clock: clock, nodes }, onClose }: { action: Action; cluster: Cluster; onClose: () => void }) {
  const run = (request: Promise<unknown>, text: string) =>
    request.then(() => {
      toast(text);
      return check();
    });
  if (action.kind === "transfer") {
    const to = action.to ? `Node ${action.to}` : "Another node";
    return (
      <Confirm title="Transfer leadership?" confirm="Transfer" onClose={onClose} action={() => run(send("POST", "/v1/cluster/transfer", { body: action.to ? { to: action.to } : {} }), `${to} becomes the leader`)}>
        <p>
          {to} becomes the leader instead of node {leader}. This usually takes less than a second. Firings that are due meanwhile start right after it, and running firings continue.
        </p>
      </Confirm>
    );
  }
  if (action.kind === "remove") {
    const { id, reachable } = action.node;
    const left = nodes.length - 1;
    const spare = Math.ceil(left / 2) - 1;
    return (
      <Confirm title={`Remove node ${id}?`} confirm="Remove" danger typed={`node ${id}`} onClose={onClose} action={() => run(send("DELETE", `/v1/cluster/nodes/${id}`), `Node ${id} removed`)}>
        <p>
          The cluster continues with {plural(left, "node")}. {spare > 0 ? `It then tolerates the failure of ${plural(spare, "node")}.` : "If one of them fails, no jobs run."}
        </p>
        <p>{reachable === false ? "Do not start this node again with its old data." : "Stop the process afterwards. To add the node again, delete its data first."}</p>
      </Confirm>
    );
  }
  return (
    <Confirm title="Accept the clock?" confirm="Accept" danger onClose={onClose} action={() => run(send("POST", "/v1/cluster/accept-clock", { body: { clock } }), "The cluster has accepted the clock")}>
      <p>
        The clock of this node shows <strong>{dateTime(clock)}</strong>. The cluster time jumps to this value and can never go back. Runs that were due in between follow the catch-up rules of their schedules.
      </p>
      <p>Do this only if the clock is correct.</p>
    </Confirm>
  );
}
