/** Verifies the ledger of this node: every scheduled time has exactly one decision, and no row was changed. */

import { useEffect, useRef, useState } from "preact/hooks";
import { type Api, ApiError, get, urlOf } from "../api/client";
import { choicesOf, count, dateTime, plural, zoneLabel } from "../format";
import { params, scheduleHref, setParams } from "../router";
import { cluster, now, user } from "../state";
import { Button, Choices } from "../ui/controls";
import { sentence } from "../ui/incident";
import { Card, Empty, Facts, Failure, Figures, Page } from "../ui/layout";
import { StatusIcon } from "../ui/status";
import { Table } from "../ui/table";
import { Bar } from "./backfills";
import "../styles/operations.css";

type Report = Api["VerifyReport"];
type Run = { rows?: number; of?: number; report?: Report; error?: ApiError };

const DAYS: Record<string, number> = { day: 1, week: 7 };
const FAULTS: [keyof Report, string][] = [
  ["missing", "Missing"],
  ["doubled", "Duplicated"],
  ["phantom", "Without a cause"],
  ["early", "Too early"],
  ["never_started", "Never started"],
  ["out_of_order", "Out of order"],
];

export function VerifyPage() {
  const range = params.value.get("range") ?? "all";
  const namespace = params.value.get("namespace") ?? "";
  const [run, setRun] = useState<Run>();
  const source = useRef<EventSource | undefined>(undefined);
  const stop = () => source.current?.close();
  // A result is only about the range that was verified.
  useEffect(() => () => (stop(), setRun(undefined)), [range, namespace]);

  const start = () => {
    stop();
    const query: Record<string, string> = {};
    if (namespace) query.namespace = namespace;
    if (DAYS[range]) query.after = new Date(now.value - DAYS[range] * 86_400_000).toISOString();
    const events = (source.current = new EventSource(urlOf(`/v1/verify?${new URLSearchParams(query)}`)));
    const finish = (result: Run) => {
      events.close();
      setRun(result);
    };
    setRun({});
    events.addEventListener("progress", ({ data }) => setRun(JSON.parse(data)));
    events.addEventListener("verdict", ({ data }) => finish({ report: JSON.parse(data) }));
    events.addEventListener("problem", ({ data }) => {
      const { status, code, detail } = JSON.parse(data);
      finish({ error: new ApiError(status, code, detail) });
    });
    // An `EventSource` does not show the reason of an error response. The same request without a stream returns it.
    events.onerror = () => {
      events.close();
      get<Report>("/v1/verify", query).then(
        (report) => setRun({ report }),
        (error) => setRun({ error }),
      );
    };
  };
  const isActive = run !== undefined && !run.report && !run.error;
  return (
    <Page title="Verify">
      <Card>
        <div class="body verify">
          <p>
            Checks that every scheduled time has exactly one firing or was skipped for a recorded reason. It finds missing, duplicated and early firings, and ledger rows that have been tampered with.
          </p>
          <div class="toolbar">
            <Choices<string> label="Range" value={range} choices={choicesOf({ all: "Everything", week: "Last 7 days", day: "Last 24 hours" })} onChange={(range) => setParams({ range })} />
            <input value={namespace} aria-label="Namespace" placeholder="All namespaces" spellcheck={false} onInput={(event) => setParams({ namespace: event.currentTarget.value.trim() })} />
            <Button kind="primary" icon="play" disabled={isActive} onClick={start}>
              {run && !isActive ? "Verify again" : "Verify"}
            </Button>
          </div>
          {isActive && (
            <div role="status">
              <Bar value={run.of ? run.rows! / run.of : 0} label="Verification" />
              <small>{run.of ? `${count(run.rows!)} of ${plural(run.of, "row")}` : "Reading the ledger …"}</small>
            </div>
          )}
        </div>
        {run?.error && <Failure error={run.error} />}
        {run?.report && <Result of={run.report} />}
      </Card>
      <OtherNodes />
    </Page>
  );
}

function Result({ of: report }: { of: Report }) {
  const { clean, chain, violations, skipped, until } = report;
  if (clean && report.schedules === 0) return <Empty title="Nothing was verified, because no schedule matches" />;
  const faults = FAULTS.filter(([fault]) => report[fault]);
  const missed = Object.values(skipped).reduce((sum, one) => sum + one, 0);
  return (
    <div class="verdict" role="status">
      <h2 class={clean ? "ok" : "failed"}>
        <StatusIcon status={clean ? "ok" : "failed"} />
        {clean ? "No run is missing or duplicated" : "The ledger has errors"}
      </h2>
      <Figures
        figures={[
          ["Scheduled times", count(report.decided), `Of ${plural(report.schedules, "schedule")}`],
          ["Ran", count(report.fired), `${count(report.unscheduled)} more on demand`],
          ["Skipped", count(missed), "With a recorded reason"],
          ["Ledger rows", count(chain.rows), chain.ok ? "None was changed" : "The hash chain is broken"],
        ]}
      />
      <Facts
        facts={[
          ["Checked until", until && `${dateTime(until)} ${zoneLabel(until)}, on node ${report.node}`],
          ["Hash chain", chain.broken && sentence(chain.broken.why)],
          ["Not decided yet", report.pending > 0 && count(report.pending)],
          ["Not checked", report.unverified > 0 && `${plural(report.unverified, "row")}, because retention has deleted earlier rows`],
          ["Time zone data", report.zones_differ && `A leader used ${report.zones_differ}, which differs from this node`],
          ["Errors", faults.map(([fault, label]) => `${label}: ${count(report[fault] as number)}`).join(" · ")],
        ]}
      />
      {violations.length > 0 && (
        <Table
          label="Errors"
          items={violations}
          keyOf={({ fault, position, uid, scheduled_at: at }) => `${fault} ${position} ${uid} ${at}`}
          columns={[
            { title: "Error", cell: ({ fault }) => <strong>{FAULTS.find(([name]) => name === fault)?.[1] ?? "Hash chain"}</strong> },
            { title: "Schedule", cell: ({ schedule }) => (schedule ? <a href={scheduleHref(schedule)}>{schedule}</a> : "–") },
            { title: "Scheduled time", cell: ({ scheduled_at: at }) => (at ? dateTime(at) : "–") },
            { title: "Details", class: "wide", cell: ({ detail }) => sentence(detail) },
            { title: "Row", cell: ({ position }) => <code>{position ?? "–"}</code> },
          ]}
        />
      )}
    </div>
  );
}

/** A node verifies only its own copy of the ledger. */
function OtherNodes() {
  const others = cluster.value?.nodes.filter(({ id }) => id !== user.value?.node) ?? [];
  if (others.length === 0) return null;
  return (
    <p class="muted">
      This page verifies the copy of node {user.value?.node}. Verify the others on their own pages:{" "}
      {others.map(({ id, api_address: address }, place) => (
        <>
          {place > 0 && ", "}
          <a href={`${address}/#/verify`}>node {id}</a>
        </>
      ))}
      . To verify all nodes, run <code>campanile verify</code>
    </p>
  );
}
