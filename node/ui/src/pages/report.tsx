/** Whether everything ran in a period, and which schedules have become slower than in the period before. */

import { useState } from "preact/hooks";
import { type Api, get } from "../api/client";
import { namesIn } from "../form/pickers";
import { choicesOf, count, dateTime, duration, inZone, plural, zoneLabel } from "../format";
import { useLoad } from "../load";
import { params, scheduleHref, setParams } from "../router";
import { Button, Choices, Search } from "../ui/controls";
import { Export } from "../ui/csv";
import { ScheduleName } from "../ui/firing-table";
import { reasonText } from "../ui/health";
import { Card, Empty, Figures, Notice, Page, Show } from "../ui/layout";
import { ParamSelect } from "../ui/schedule-filter";
import { StatusText } from "../ui/status";
import { type Column, Table } from "../ui/table";
import "../styles/report.css";

type Report = Api["Report"];
type Row = Api["ScheduleReport"];
type Totals = Api["RunTotals"];

const RANGES = { "1d": "Last day", "7d": "Last week", "30d": "Last 30 days" };
const PAGE_SIZE = 100;
const COUNTS = ["due", "succeeded", "failed", "missed", "skipped", "cancelled", "unfinished"] as const;

const EXPORTED: Record<string, (row: Row) => string | number | null | undefined> = {
  schedule: ({ schedule }) => schedule,
  uid: ({ uid }) => uid,
  state: ({ state }) => state,
  needs_attention: (row) => String(row.needs_attention),
  slower: ({ slower }) => String(slower),
};
for (const period of ["runs", "previous"] as const) {
  for (const field of [...COUNTS, "median_ms", "longest_ms"] as const)
    EXPORTED[period === "runs" ? field : `previous_${field}`] = (row) => row[period][field];
}

const took = (ms: number | null | undefined) => (ms == null ? "–" : duration(ms));
const otherRuns = ({ skipped, cancelled, unfinished }: Totals) => skipped + cancelled + unfinished;

export function ReportPage() {
  const chosen = params.value.get("range") ?? "";
  const range = Object.hasOwn(RANGES, chosen) ? chosen : "7d";
  const namespace = params.value.get("namespace");
  const label = params.value.get("label");
  // The node reads the history of two periods for this, so the page loads it again only on request.
  const report = useLoad(`${range} ${namespace} ${label}`, (signal) => {
    const after = new Date(Date.now() - Number.parseInt(range, 10) * 86_400_000).toISOString();
    return get<Report>("/v1/stats/schedules", { after, namespace, label }, signal);
  });
  const { data: namespaces = [] } = useLoad("namespaces", (signal) => namesIn("/v1/namespaces", signal));
  const { data } = report;
  const actions = data && (
    <>
      <Button icon="refresh" label="Refresh" action={report.reload} />
      <Export
        name="report"
        load={async () => ({ items: data.schedules, next_page_token: data.more > 0 ? "more" : null })}
        columns={EXPORTED}
      />
    </>
  );
  return (
    <Page title="Report" actions={actions}>
      <div class="toolbar">
        <Choices<string>
          label="Period"
          value={range}
          choices={choicesOf(RANGES)}
          onChange={(to) => setParams({ range: to === "7d" ? null : to })}
        />
        <ParamSelect name="namespace" all="All namespaces" options={namespaces} />
        <input
          key={label}
          aria-label="Label"
          placeholder="Label: key=value"
          defaultValue={label ?? ""}
          onChange={(event) => setParams({ label: event.currentTarget.value.trim() })}
        />
      </div>
      <Show of={report}>
        {(found) => (
          <>
            {found.history_from && (
              <Notice icon="warning" status="late">
                The history begins on {dateTime(found.history_from)} {zoneLabel(found.history_from)}. Retention has
                deleted earlier runs, so the report and its comparison with the period before leave them out.
              </Notice>
            )}
            <Summary {...found} />
            <Schedules {...found} />
          </>
        )}
      </Show>
    </Page>
  );
}

function Summary({ after, before, runs, previous, days }: Report) {
  const figure = (title: string, field: (typeof COUNTS)[number]): [string, string, string] => [
    title,
    count(runs[field]),
    `${count(previous[field])} in the period before`,
  ];
  const others = `${count(runs.skipped)} skipped on purpose, ${count(runs.cancelled)} cancelled, ${count(runs.unfinished)} unfinished`;
  return (
    <Card title={`${dateTime(after)} – ${dateTime(before)} ${zoneLabel(before)}`} class="report">
      <Figures
        figures={[
          figure("Due", "due"),
          figure("Succeeded", "succeeded"),
          figure("Failed", "failed"),
          figure("Missed", "missed"),
          ["Other", count(otherRuns(runs)), others],
        ]}
      />
      {runs.due > 0 && <Chart days={days} />}
    </Card>
  );
}

/** The parts of a bar, from the top. */
const RESULTS = [
  ["failed", "Failed", (runs: Totals) => runs.failed],
  ["missed", "Missed", (runs: Totals) => runs.missed],
  ["waiting", "Other", otherRuns],
  ["ok", "Succeeded", (runs: Totals) => runs.succeeded],
] as const;

function Chart({ days }: Pick<Report, "days">) {
  const most = Math.max(...days.map(({ runs }) => runs.due));
  return (
    <figure>
      <div class="days">
        {days.map(({ from, runs }) => {
          const { day } = inZone(from, "UTC");
          const counts = RESULTS.map(([, title, read]) => `${count(read(runs))} ${title.toLowerCase()}`);
          const text = `${day}: ${counts.join(", ")}`;
          return (
            <div key={from} role="img" aria-label={text} title={text}>
              {RESULTS.map(
                ([status, , read]) =>
                  read(runs) > 0 && (
                    <i key={status} class={status} style={{ height: `${(read(runs) / most) * 100}%` }} />
                  ),
              )}
              <small>{day}</small>
            </div>
          );
        })}
      </div>
      <figcaption class="results">
        <span class="muted">Runs per day (UTC), at most {count(most)}</span>
        {RESULTS.map(([status, title]) => (
          <StatusText key={status} status={status}>
            {title}
          </StatusText>
        ))}
      </figcaption>
    </figure>
  );
}

const countColumn = (title: string, field: (typeof COUNTS)[number], status = ""): Column<Row> => ({
  title,
  class: "number",
  cell: ({ runs }) => <span class={runs[field] > 0 ? status : "muted"}>{count(runs[field])}</span>,
});

const durationColumn = (title: string, field: "median_ms" | "longest_ms"): Column<Row> => ({
  title,
  class: "number duration",
  cell: ({ runs, previous }) => (
    <>
      {took(runs[field])}
      {previous[field] != null && <small>was {took(previous[field])}</small>}
    </>
  ),
});

const COLUMNS: Column<Row>[] = [
  { title: "Schedule", class: "wide", cell: (row) => <Name {...row} /> },
  countColumn("Due", "due"),
  countColumn("Succeeded", "succeeded"),
  countColumn("Failed", "failed", "failed"),
  countColumn("Missed", "missed", "missed"),
  durationColumn("Median", "median_ms"),
  durationColumn("Longest", "longest_ms"),
];

function Name({ schedule, uid, state, needs_attention, slower }: Row) {
  const name = schedule ? <ScheduleName name={schedule} /> : uid;
  return (
    <>
      {schedule && state !== "deleted" ? (
        <a data-row href={scheduleHref(schedule)}>
          {name}
        </a>
      ) : (
        name
      )}
      <small class="results">
        {needs_attention && <StatusText status="failed">Needs attention</StatusText>}
        {slower && <StatusText status="late">Slower</StatusText>}
        {state !== "healthy" && `Now: ${reasonText(state).toLowerCase()}`}
      </small>
    </>
  );
}

function Schedules({ schedules, more }: Report) {
  const [search, setSearch] = useState("");
  const [page, setPage] = useState(0);
  const part = search.trim().toLowerCase();
  const rows = schedules.filter(({ schedule, uid }) => (schedule ?? uid).toLowerCase().includes(part));
  // A refresh can shorten the list.
  const first = page * PAGE_SIZE < rows.length ? page * PAGE_SIZE : 0;
  const shown = rows.slice(first, first + PAGE_SIZE);
  const turn = (step: number) => setPage(first / PAGE_SIZE + step);
  const find = (text: string) => {
    setSearch(text);
    setPage(0);
  };
  const actions = (
    <>
      <Search value={search} placeholder="Find a schedule" onInput={find} />
      {rows.length > PAGE_SIZE && (
        <div class="actions">
          <Button icon="back" label="Previous page" disabled={first === 0} onClick={() => turn(-1)} />
          <span role="status">{`${count(first + 1)}–${count(first + shown.length)} of ${count(rows.length)}`}</span>
          <Button icon="next" label="Next page" disabled={first + PAGE_SIZE >= rows.length} onClick={() => turn(1)} />
        </div>
      )}
    </>
  );
  return (
    <Card title={plural(schedules.length, "schedule")} class="report" actions={actions}>
      {more > 0 && <p class="about">The list leaves out {count(more)} more. Select a namespace or a label.</p>}
      <Table label="Runs by schedule" columns={COLUMNS} items={shown} keyOf={({ uid }) => uid}>
        <Empty title="No schedule matches" />
      </Table>
    </Card>
  );
}
