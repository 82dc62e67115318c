/** All schedules: what runs next, what waits, what failed, and when many runs start together. */

import { computed, effect, signal } from "@preact/signals";
import { useEffect, useMemo, useState } from "preact/hooks";
import { type Api, get } from "../api/client";
import { useDebounced, useLoad } from "../load";
import { params, parts, setParams } from "../router";
import { problem, user } from "../state";
import { Button, Choices, CopyButton, Search } from "../ui/controls";
import { ScheduleEditor } from "../ui/editor";
import { Empty, Failure, Page } from "../ui/layout";
import { Figures } from "./schedules/figures";
import { RANGES, type RangeName } from "./schedules/lanes";
import { FIRST_PAGE, type Query, ScheduleList } from "./schedules/list";
import { ScheduleTable } from "./schedules/table";
import "../styles/schedules.css";

const FILTERS = ["status", "label", "namespace", "q", "sort", "finished"] as const;
type Filters = Record<(typeof FILTERS)[number], string | null>;
/** The states that each value of the filter `finished` selects. A request can name only one. */
const STATES = new Map<string | null, string[]>([
  ["hide", ["errored", "active", "paused"]],
  ["only", ["finished"]],
]);
const IMPORT = "crontab -l | campanile import crontab - --apply";

/** The filters in the address, as JSON, so that other parameters do not load the list again. */
const filters = computed(() => JSON.stringify(Object.fromEntries(FILTERS.map((name) => [name, params.value.get(name)]))));
/** False on other pages, while a user must sign in, and if the node does not respond to the first requests. */
const isOpen = computed(() => parts.value[0] === "schedules" && !parts.value[2] && (user.value === undefined ? problem.value === null : user.value !== null));
/** The schedules that match the filters. The old rows stay until the first new ones are there. */
const list = signal<ScheduleList | undefined>(undefined);
const version = signal(0);
const reload = () => void (version.value += 1);

// Runs when the script starts, so that the first rows do not wait for the user and the rest of the page.
effect(() => {
  void version.value;
  if (!isOpen.value) return void (list.value = undefined);
  const { status, sort, finished, ...others } = JSON.parse(filters.value) as Filters;
  const condition: Query = status === "errored" ? { state: status } : { status };
  // Lists by next time leave out schedules without one. They follow by name.
  const queries: Query[] = sort === "next" ? [{ ...condition, sort }, condition] : [condition];
  // Problems come first, unless the user has chosen another order.
  if (!status && !sort) queries.unshift({ status: "waiting" }, { state: "errored" }, { status: "failing" }, { status: "late" });
  const states = STATES.get(finished);
  const selected = states ? queries.flatMap((query) => states.filter((state) => state === (query.state ?? state)).map((state) => ({ ...query, state }))) : queries;
  const next = new ScheduleList(selected.map((query) => ({ ...query, ...others })));
  let isWanted = true;
  void next.load(30).then(() => isWanted && (list.value = next));
  return () => {
    isWanted = false;
    next.close();
  };
});

export function SchedulesPage() {
  const { status, label, namespace, q, finished } = JSON.parse(filters.value) as Filters;
  const range = params.value.get("range") ?? "6h";
  const name = (range in RANGES ? range : "6h") as RangeName;
  const [isCreating, setCreating] = useState(false);
  const overview = useLoad(`overview ${namespace}`, (signal) => get<Api["Overview"]>("/v1/overview", { namespace, consistency: "stale" }, signal), 3_000);
  const counts = overview.data?.schedules;
  const isSelected = ({ status }: Api["Schedule"]) => STATES.get(finished)?.includes(status.state) ?? true;
  // A wait for a worker begins without a row in the ledger.
  const hasWaiting = Boolean(counts?.waiting);
  const waiting = useLoad(
    `waiting ${filters.value} ${hasWaiting}`,
    async (signal) => (hasWaiting ? (await get<Api["Page_Schedule"]>("/v1/schedules", { status: "waiting", label, namespace, q, limit: FIRST_PAGE }, signal)).items.filter(isSelected) : []),
    3_000,
  );
  const schedules = list.value;
  const [labels, namespaces] = useChoices(schedules);

  const total = q || label || finished || !counts ? 0 : status ? (counts[status as keyof typeof counts] ?? 0) : counts.total;
  const isFiltered = Boolean(status || label || namespace || q || finished);
  const clear = () => setParams({ status: null, label: null, namespace: null, q: null, finished: null });
  const count = (status: "waiting" | "failing" | "late" | "running" | "paused" | "errored") => ({ value: status, label: status[0]!.toUpperCase() + status.slice(1), count: counts && (counts[status] ?? 0) });
  return (
    <Page title="Schedules">
      <Figures overview={overview.data} namespace={namespace} />
      <div class="toolbar schedule-tools">
        <SearchField />
        <Choices
          label="Status"
          value={status ?? ""}
          choices={[
            { value: "", label: "All", count: counts?.total },
            { ...count("waiting"), status: "late" },
            { ...count("failing"), status: "failed" },
            { ...count("late"), label: "Decided late", status: "late" },
            count("running"),
            count("paused"),
            ...(counts?.errored || status === "errored" ? [{ ...count("errored"), status: "failed" }] : []),
          ]}
          onChange={(value) => setParams({ status: value || null })}
        />
        <Select name="label" all="All labels" options={labels} />
        <Select name="namespace" all="All namespaces" options={namespaces} />
        {Boolean(finished || counts?.finished) && (
          <select class={finished ? "active" : ""} aria-label="Finished schedules" value={finished ?? ""} onChange={(event) => setParams({ finished: event.currentTarget.value || null })}>
            <option value="">With finished</option>
            <option value="hide">Without finished</option>
            <option value="only">Only finished</option>
          </select>
        )}
        <div class="end">
          <Choices label="Time range" value={name} choices={(Object.keys(RANGES) as RangeName[]).map((value) => ({ value, label: value }))} onChange={(value) => setParams({ range: value === "6h" ? null : value })} />
          <Button kind="primary" needs="write" data-shortcut="n" title="New schedule (n)" onClick={() => setCreating(true)}>
            New schedule
          </Button>
        </div>
      </div>
      {schedules?.error.value && schedules.rows.value.length === 0 ? (
        <Failure error={schedules.error.value} retry={async () => reload()} />
      ) : schedules ? (
        <ScheduleTable list={schedules} waiting={waiting.data} total={total} name={name} namespace={namespace} reload={reload}>
          {isFiltered ? (
            <Empty title="No schedule matches the filters">
              <Button onClick={clear}>Show all schedules</Button>
            </Empty>
          ) : (
            <Empty title="No schedules yet">
              <p>A schedule runs a command, calls a webhook or fills a queue at the times that you set.</p>
              <Button kind="primary" needs="write" icon="plus" onClick={() => setCreating(true)}>
                Create the first schedule
              </Button>
              <p>Or move the jobs of a machine. This command imports its crontab:</p>
              <div class="snippet">
                <code>{IMPORT}</code>
                <CopyButton text={IMPORT} />
              </div>
            </Empty>
          )}
        </ScheduleTable>
      ) : (
        <div class="card loading" role="status">
          Loading …
        </div>
      )}
      {isCreating && <ScheduleEditor onClose={() => setCreating(false)} />}
    </Page>
  );
}

/** Returns the labels and namespaces of the loaded schedules. */
function useChoices(list: ScheduleList | undefined): [string[], string[]] {
  const rows = list?.rows.value;
  return useMemo(() => {
    const schedules = rows?.map((row) => row.schedule.peek()) ?? [];
    const labels = schedules.flatMap((schedule) => Object.entries(schedule.labels ?? {}).map(([key, value]) => `${key}=${value}`));
    const namespaces = [...(user.value?.namespaces ?? []), ...schedules.map(({ namespace }) => namespace)];
    return [[...new Set(labels)].sort(), [...new Set(namespaces)].sort()];
  }, [rows]);
}

function SearchField() {
  const q = params.value.get("q") ?? "";
  const [text, setText] = useState(q);
  const settled = useDebounced(text, 200);
  useEffect(() => setParams({ q: settled || null }), [settled]);
  useEffect(() => {
    if (q !== settled) setText(q);
  }, [q]);
  return <Search value={text} placeholder="Name, label or zone" onInput={setText} />;
}

/** A filter with a few values. Hidden if there is no choice. */
function Select({ name, all, options }: { name: string; all: string; options: string[] }) {
  const value = params.value.get(name) ?? "";
  if (!value && options.length < 2) return null;
  return (
    <select class={value ? "active" : ""} aria-label={all} value={value} onChange={(event) => setParams({ [name]: event.currentTarget.value || null })}>
      <option value="">{all}</option>
      {(options.includes(value) || !value ? options : [value, ...options]).map((option) => (
        <option key={option}>{option}</option>
      ))}
    </select>
  );
}
