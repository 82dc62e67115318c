/** The schedules that write backups of the cluster, with the age of their last one. */

import { useState } from "preact/hooks";
import { type Api, getPages } from "../../api/client";
import { nameOf } from "../../api/names";
import { useLoad } from "../../load";
import { scheduleHref } from "../../router";
import { Button } from "../../ui/controls";
import { type Draft, ScheduleEditor } from "../../ui/editor";
import { reasonLabel, scheduleStatus } from "../../ui/health";
import { Ago, Card, Empty, Show } from "../../ui/layout";
import { StatusText } from "../../ui/status";
import { type Column, Table } from "../../ui/table";

const TEMPLATE = {
  name: "campanile/backup",
  specs: [{ cron: "0 3 * * *" }],
  target: { backup: { to: "" } },
  expect_success_within: "26h",
} as unknown as Draft;

const COLUMNS: Column<Api["Schedule"]>[] = [
  {
    title: "Schedule",
    cell: (schedule) => (
      <a href={scheduleHref(nameOf(schedule))}>
        <strong>{nameOf(schedule)}</strong>
        <small>{schedule.status.text}</small>
      </a>
    ),
  },
  {
    title: "State",
    cell: (schedule) => <StatusText status={scheduleStatus(schedule)}>{reasonLabel(schedule)}</StatusText>,
  },
  {
    title: "Last backup",
    cell: ({ status }) => (status.last_success_at ? <Ago at={status.last_success_at} /> : "None"),
  },
  { title: "Destination", class: "wide", cell: ({ target }) => target.backup?.to },
  { title: "Backups kept", class: "number", cell: ({ target }) => target.backup?.keep },
];

const load = (signal: AbortSignal) => getPages<Api["Schedule"]>("/v1/schedules", { target: "backup" }, signal, 100);

export function Backups() {
  const list = useLoad("backups", load, 10_000);
  const [isCreating, setCreating] = useState(false);
  const create = (
    <Button icon="plus" needs="admin" onClick={() => setCreating(true)}>
      Schedule backups
    </Button>
  );
  return (
    <Card title="Backups" actions={create}>
      <Show of={list}>
        {({ items }) => (
          <Table label="Backups" items={items} keyOf={nameOf} columns={COLUMNS}>
            <Empty title="No schedule writes backups">
              <p>
                The cluster can back itself up to a directory or an S3 bucket on a schedule, and keeps the latest
                backups.
              </p>
            </Empty>
          </Table>
        )}
      </Show>
      {isCreating && <ScheduleEditor template={TEMPLATE} onClose={() => setCreating(false)} />}
    </Card>
  );
}
