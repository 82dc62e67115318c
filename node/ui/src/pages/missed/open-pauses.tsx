/** The schedules that are still paused, with the times that they have not run. */

import type { Api } from "../../api/client";
import { count, dateTime, zoneLabel } from "../../format";
import { scheduleHref } from "../../router";
import { ScheduleName } from "../../ui/firing-table";
import { Card } from "../../ui/layout";
import { Table } from "../../ui/table";

const time = (at: string) => `${dateTime(at)} ${zoneLabel(at)}`;

export function OpenPausesCard({ items }: { items: Api["PausedTimes"][] }) {
  return (
    <Card title="Still paused">
      <Table
        label="Still paused"
        items={items}
        keyOf={({ schedule }) => schedule}
        columns={[
          {
            title: "Schedule",
            cell: ({ schedule }) => (
              <a href={scheduleHref(schedule)} data-row>
                <ScheduleName name={schedule} />
              </a>
            ),
          },
          { title: "Skipped runs", class: "number", cell: (pause) => count(pause.count) },
          { title: "First", cell: ({ from }) => time(from) },
          { title: "Last", cell: ({ to }) => time(to) },
        ]}
      />
      <p class="output-note muted">To backfill these runs, resume the schedule and then select them on this page.</p>
    </Card>
  );
}
