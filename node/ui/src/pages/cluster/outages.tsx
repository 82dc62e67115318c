/** Times without a leader, and the runs that were late or skipped because of them. */

import type { Api } from "../../api/client";
import { count, dateTime, duration, plural } from "../../format";
import type { Loaded } from "../../load";
import { href, scheduleHref } from "../../router";
import { Ago, Card, Empty, Show } from "../../ui/layout";
import { StatusText, statusOf } from "../../ui/status";
import { Table } from "../../ui/table";

export function Outages({ outages, isStopped }: { outages: Loaded<Api["Page_Outage"]>; isStopped: boolean }) {
  return (
    <Card title="Outages">
      {isStopped && <p class="notice failed">An outage is in progress. It is listed when it has ended.</p>}
      <Show of={outages}>
        {({ items }) => (
          <Table
            label="Outages"
            items={items}
            keyOf={({ id }) => id}
            columns={[
              {
                title: "When",
                cell: ({ from }) => (
                  <>
                    {dateTime(from)}
                    <small>
                      <Ago at={from} />
                    </small>
                  </>
                ),
              },
              { title: "No job could start for", cell: ({ length_ms: length }) => duration(length) },
              { title: "Leader", cell: ({ previous_leader: before, next_leader: after }) => `${before ? `Node ${before.node}` : "None"} → ${after ? `node ${after.node}` : "none"}` },
              { title: "Effect", cell: (outage) => <Effect of={outage} /> },
              {
                title: "Schedules",
                class: "wide",
                cell: ({ schedules, more_schedules: more }) => (
                  <span class="chips">
                    {schedules.slice(0, 4).map(({ uid, schedule }) =>
                      schedule ? (
                        <a key={uid} class="chip" href={scheduleHref(schedule)}>
                          {schedule}
                        </a>
                      ) : null,
                    )}
                    {schedules.length + more > 4 && <span class="muted">and {count(schedules.length + more - 4)} more</span>}
                  </span>
                ),
              },
            ]}
          >
            <Empty title={isStopped ? "No earlier outages" : "No outages"}>
              <p>An outage is a period in which no job could start. Each appears here with the runs that were delayed or skipped.</p>
            </Empty>
          </Table>
        )}
      </Show>
    </Card>
  );
}

function Effect({ of: { from, late, skipped } }: { of: Api["Outage"] }) {
  const missed = Object.values(skipped).reduce((sum, one) => sum + one, 0);
  if (late.firings + missed === 0) return <StatusText status="ok">No runs affected</StatusText>;
  return (
    <span class="results">
      {late.firings > 0 && (
        <StatusText status={statusOf("succeeded", late.max_ms ?? 0)}>
          {plural(late.firings, "run")} delayed by up to {duration(late.max_ms ?? 0)}
        </StatusText>
      )}
      {missed > 0 && <a href={href(["missed"], { after: from })}><StatusText status="missed">{plural(missed, "run")} skipped</StatusText></a>}
    </span>
  );
}
