/** The schedules that write backups of the cluster, with the age of their last one. */

import { useState } from "preact/hooks";
import { type Api, get } from "../../api/client";
import { nameOf } from "../../api/names";
import { useLoad } from "../../load";
import { scheduleHref } from "../../router";
import { Button } from "../../ui/controls";
import { type Draft, ScheduleEditor } from "../../ui/editor";
import { Ago, Card, Empty, Show } from "../../ui/layout";
import { StatusText, scheduleStatus } from "../../ui/status";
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
  { title: "State", cell: (schedule) => <StatusText status={scheduleStatus(schedule)} /> },
  {
    title: "Last backup",
    cell: ({ status }) => (status.last_success_at ? <Ago at={status.last_success_at} /> : "None"),
  },
  { title: "To", class: "wide", cell: ({ target }) => target.backup?.to },
  { title: "Keeps", class: "number", cell: ({ target }) => target.backup?.keep },
];

/** The API has no filter for targets. Of more than 1,000 schedules, only those that say "backup" are searched. */
async function load(signal: AbortSignal) {
  const page = (q?: string) => get<Api["Page_Schedule"]>("/v1/schedules", { q, limit: 1_000 }, signal);
  const first = await page();
  const { items } = first.next_page_token ? await page("backup") : first;
  return { items: items.filter(({ target }) => target.backup), isComplete: !first.next_page_token };
}

export function Backups() {
  const list = useLoad("backups", load, 60_000);
  const [isCreating, setCreating] = useState(false);
  const create = (
    <Button icon="plus" needs="admin" onClick={() => setCreating(true)}>
      Schedule backups
    </Button>
  );
  return (
    <Card title="Backups" actions={create}>
      {list.data?.isComplete === false && (
        <p class="about">Only schedules with "backup" in a name, description or label.</p>
      )}
      <Show of={list}>
        {({ items }) => (
          <Table label="Backups" items={items} keyOf={nameOf} columns={COLUMNS}>
            <Empty title="No schedule writes backups">
              <p>The cluster can write them to a directory or a bucket, and keep the newest ones.</p>
            </Empty>
          </Table>
        )}
      </Show>
      {isCreating && <ScheduleEditor template={TEMPLATE} onClose={() => setCreating(false)} />}
    </Card>
  );
}
