/** The schedules that are still paused, with the times that they have not run. */

import type { OpenPauses } from "../../api/open-pauses";
import { count, dateTime, zoneLabel } from "../../format";
import { scheduleHref } from "../../router";
import { ScheduleName } from "../../ui/firing-table";
import { Card } from "../../ui/layout";
import { Table } from "../../ui/table";

const time = (at: string | undefined) => (at ? `${dateTime(at)} ${zoneLabel(at)}` : "–");

export function OpenPausesCard({ items, isComplete }: OpenPauses) {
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
          { title: "Skipped runs", class: "number", cell: (pause) => `${count(pause.count)}${pause.last ? "" : "+"}` },
          { title: "First", cell: ({ first }) => time(first) },
          { title: "Last", cell: ({ last }) => time(last) },
        ]}
      />
      <p class="output-note muted">
        To backfill these runs, resume the schedule and then select them on this page.
        {!isComplete && " Not all runs are counted. Select a schedule or a shorter time range."}
      </p>
    </Card>
  );
}
