/** Backfills and their progress. */

import { useState } from "preact/hooks";
import { type Api, get, send } from "../api/client";
import { Confirm } from "../form/form";
import { count, moment, plural, zoneLabel } from "../format";
import { useLoad } from "../load";
import { params, scheduleHref, setParams } from "../router";
import { now } from "../state";
import { BackfillDialog } from "../ui/backfill-dialog";
import { Button, Choices } from "../ui/controls";
import { Card, Done, Empty, Page, Show } from "../ui/layout";
import { type Status, StatusText } from "../ui/status";
import { Table } from "../ui/table";
import { toast } from "../ui/toasts";
import "../styles/operations.css";

type Backfill = Api["Backfill"];

const STATES = ["running", "completed", "cancelled", "failed"] as const;
const LOOKS: Record<string, [Status, string]> = {
  running: ["running", "Running"],
  completed: ["ok", "Completed"],
  cancelled: ["cancelled", "Cancelled"],
  failed: ["failed", "Failed"],
};

export function BackfillsPage() {
  const state = params.value.get("state") ?? "";
  const schedule = params.value.get("schedule");
  const [isCreating, setCreating] = useState(false);
  const [cancelled, setCancelled] = useState<Backfill>();
  const list = useLoad(`${state} ${schedule}`, (signal) => get<Api["Page_Backfill"]>("/v1/backfills", { state, schedule, limit: 200 }, signal), 1_500);

  const cancel = async (backfill: Backfill) => {
    await send("DELETE", `/v1/backfills/${backfill.id}`);
    toast(`Backfill of ${backfill.schedule} cancelled`);
    await list.reload();
  };
  return (
    <Page
      title="Backfills"
      actions={
        <Button kind="primary" icon="plus" needs="operate" data-shortcut="n" onClick={() => setCreating(true)}>
          New backfill
        </Button>
      }
    >
      <div class="toolbar">
        <Choices label="State" value={state} choices={[{ value: "", label: "All" }, ...STATES.map((value) => ({ value: value as string, label: LOOKS[value]![1] }))]} onChange={(value) => setParams({ state: value })} />
        {schedule && (
          <Button icon="close" onClick={() => setParams({ schedule: null })}>
            Only {schedule}
          </Button>
        )}
      </div>
      <Card>
        <Show of={list}>
          {({ items }) => (
            <Table
              label="Backfills"
              items={items}
              keyOf={({ id }) => id}
              columns={[
                {
                  title: "Schedule",
                  cell: (backfill) => (
                    <>
                      <a data-row href={scheduleHref(backfill.schedule)}>
                        <strong>{backfill.schedule}</strong>
                      </a>
                      <small>
                        {moment(backfill.after, now.value)} – {moment(backfill.until, now.value)} {zoneLabel(backfill.until)}
                      </small>
                    </>
                  ),
                },
                { title: "Progress", class: "wide", cell: (backfill) => <Progress of={backfill} /> },
                {
                  title: "Results",
                  cell: ({ succeeded, failed, in_flight: active }) => (
                    <span class="results">
                      <span>{count(succeeded)} succeeded</span>
                      {failed > 0 && <span class="failed">{count(failed)} failed</span>}
                      {active > 0 && <span class="running">{count(active)} unfinished</span>}
                    </span>
                  ),
                },
                { title: "Started", cell: ({ created_at: at, created_by: by }) => <Done at={at} by={by} /> },
                {
                  title: "",
                  cell: (backfill) =>
                    (backfill.state === "running" || (backfill.state === "completed" && backfill.in_flight > 0)) && (
                      <Button needs="operate" onClick={() => setCancelled(backfill)}>
                        Cancel
                      </Button>
                    ),
                },
              ]}
            >
              <Empty title={state || schedule ? "No backfill matches" : "No backfills"}>
                <p>A backfill runs a schedule for a range of past scheduled times, for example after you have fixed a bug.</p>
              </Empty>
            </Table>
          )}
        </Show>
      </Card>
      {isCreating && <BackfillDialog schedule={schedule ?? undefined} onClose={() => setCreating(false)} onCreated={list.reload} />}
      {cancelled && (
        <Confirm title="Cancel the backfill?" confirm="Cancel backfill" danger action={() => cancel(cancelled)} onClose={() => setCancelled(undefined)}>
          <p>
            The backfill starts no more runs of <strong>{cancelled.schedule}</strong>. It has {plural(cancelled.in_flight, "unfinished firing")}: those that have not started are cancelled, and the others continue.
          </p>
        </Confirm>
      )}
    </Page>
  );
}

function Progress({ of: { state, progress, instants, fired, already_fired: before, skipped, reason } }: { of: Backfill }) {
  const [status, label] = LOOKS[state]!;
  const left = [before > 0 && `${count(before)} had already run`, skipped > 0 && `${count(skipped)} skipped`, reason].filter(Boolean);
  return (
    <>
      <span class="progress-head">
        <StatusText status={status}>{label}</StatusText>
        <span class="muted">
          {count(fired + before + skipped)} of {count(instants)}
        </span>
      </span>
      <Bar value={progress} label="Progress" status={status} />
      {left.length > 0 && <small>{left.join(" · ")}</small>}
    </>
  );
}

/** A bar from 0 to 1. */
export function Bar({ value, label, status = "running" }: { value: number; label: string; status?: Status }) {
  const percent = Math.round(value * 100);
  return (
    <div class={`progress ${status}`} role="progressbar" aria-label={label} aria-valuenow={percent} aria-valuemin={0} aria-valuemax={100}>
      <i style={{ width: `${value * 100}%` }} />
    </div>
  );
}
