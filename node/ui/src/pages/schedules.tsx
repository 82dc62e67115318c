/** All schedules: first those that need a person, then the list with the last results or on a time axis. */

import { batch, computed, effect, signal } from "@preact/signals";
import { useEffect, useRef, useState } from "preact/hooks";
import { type Api, get, getPages } from "../api/client";
import { Select } from "../form/fields";
import { capitalize, choicesOf } from "../format";
import { useDebounced, useLoad } from "../load";
import { params, parts, setParams } from "../router";
import { can, problem, user } from "../state";
import { Button, Choices, Search } from "../ui/controls";
import { Export } from "../ui/csv";
import { ScheduleEditor } from "../ui/editor";
import { Empty, Failure, Page } from "../ui/layout";
import { isRestoreHold, loadFreezes, MaintenanceDialog, MaintenanceNotice } from "../ui/maintenance";
import { RunCard } from "../ui/run-card";
import { useScheduleActions } from "../ui/schedule-actions";
import { ParamSelect } from "../ui/schedule-filter";
import { kindOf, targetText } from "../ui/targets";
import { CommandLine } from "../ui/worker-command";
import { loadOverview } from "../vitals";
import { advisoriesOf } from "./schedules/advisories";
import { Attention, loadProblems, type Problems } from "./schedules/attention";
import { Figures, useLastDay } from "./schedules/figures";
import { RANGES, type RangeName } from "./schedules/lanes";
import { type Query, type Schedule, ScheduleList } from "./schedules/list";
import { ScheduleTable } from "./schedules/table";
import "../styles/schedules.css";

const FILTERS = ["status", "label", "namespace", "q", "sort", "finished"] as const;
type Filters = Record<(typeof FILTERS)[number], string | null>;
const FINISHED = { "": "With finished", hide: "Without finished", only: "Only finished" };
const AXES = Object.fromEntries(Object.keys(RANGES).map((name) => [name, name]));
const IMPORT = "crontab -l | campanile import crontab - --apply";

const EXPORTED: Record<string, (schedule: Schedule) => string | number | null | undefined> = {
  namespace: ({ namespace }) => namespace,
  name: ({ name }) => name,
  title: ({ display_name: title }) => title,
  description: ({ description }) => description,
  labels: ({ labels }) => JSON.stringify(labels),
  when: ({ status }) => status.text,
  kind: ({ target }) => kindOf(target),
  target: ({ target }) => targetText(target),
  state: ({ status }) => status.state,
  next: ({ status }) => status.next[0],
  last_result: ({ status }) => status.last?.state,
  last_scheduled_at: ({ status }) => status.last?.scheduled_at,
  failures_in_a_row: ({ status }) => status.consecutive_failures,
  health: ({ status }) => status.health?.state,
  health_reason: ({ status }) => status.health?.reason,
};

/** The filters in the address, as JSON, so that other parameters do not load the list again. */
const filters = computed(() =>
  JSON.stringify(Object.fromEntries(FILTERS.map((name) => [name, params.value.get(name)]))),
);
/** False on other pages, while a user must sign in, and if the node does not respond to the first requests. */
const isOpen = computed(
  () =>
    parts.value[0] === "schedules" &&
    !parts.value[2] &&
    (user.value === undefined ? problem.value === null : can("read")),
);
/** The schedules that match the filters. The old rows stay until the first new ones are there. */
const list = signal<ScheduleList | undefined>(undefined);
const problems = signal<Problems | undefined>(undefined);
const version = signal(0);
const reload = () => {
  version.value += 1;
};

const queryOf = ({ status, label, namespace, q, finished }: Filters): Query => ({
  ...(status === "errored" ? { state: status } : { status }),
  namespace,
  // The search of the API looks at keys and values separately.
  ...(/^\s*[^\s=]+=/.test(q ?? "")
    ? { label: [label ?? [], q?.trim() ?? []].flat() }
    : { label, q: q?.trim() ?? null }),
  ...(finished === "only" && { state: "finished" }),
});
/** A request cannot leave out one state. */
const isWanted = ({ finished }: Filters, { status }: Schedule) => finished !== "hide" || status.state !== "finished";
/** A search and a status select what the user wants to see. The rows then have the reasons of problems. */
const isSelection = ({ status, q, finished }: Filters) => Boolean(status || q || finished === "only");

// Runs when the script starts, so that the first rows do not wait for the user and the rest of the page.
effect(() => {
  void version.value;
  if (!isOpen.value) {
    list.value = undefined;
    problems.value = undefined;
    return;
  }
  const chosen = JSON.parse(filters.value) as Filters;
  const { sort, label, namespace } = chosen;
  const query = queryOf(chosen);
  // Lists by next time leave out schedules without one. They follow by name.
  const next = new ScheduleList(sort === "next" ? [{ ...query, sort }, query] : [query], (schedule) =>
    isWanted(chosen, schedule),
  );
  const abort = new AbortController();
  // Both appear together, so that the rows do not move down under the pointer.
  void Promise.all([
    isSelection(chosen) ? undefined : loadProblems({ label, namespace }, abort.signal).catch(() => undefined),
    next.load(30),
  ]).then(([found]) => {
    if (abort.signal.aborted) return;
    batch(() => {
      problems.value = found;
      list.value = next;
    });
  });
  return () => {
    abort.abort();
    next.close();
  };
});

export function SchedulesPage() {
  const chosen = JSON.parse(filters.value) as Filters;
  const { status, label, namespace, q, finished, sort } = chosen;
  const range = params.value.get("range");
  const axis = range ? ((range in RANGES ? range : "6h") as RangeName) : undefined;
  const [isCreating, setCreating] = useState(false);
  const [frozen, setFrozen] = useState<string>();
  const actions = useScheduleActions();
  const schedules = list.value;
  // The first rows do not wait for these requests.
  const isShown = schedules !== undefined;
  const { data: overview } = useLoad(
    `${isShown} ${namespace}`,
    async (signal) => (isShown ? loadOverview(namespace, signal) : undefined),
    3_000,
  );
  const counts = overview?.schedules;
  const lastDay = useLastDay(overview, namespace);
  const { reload: reloadProblems } = useLoad(`${filters.value} ${overview?.at}`, async (signal) => {
    if (!counts) return;
    problems.value = await loadProblems({ label, namespace }, signal, counts);
    schedules?.applyProblems(problems.value.schedules, problems.value.hasMore);
  });
  const { data: sizes } = useLoad(`${isShown} ${counts?.total}`, async (signal) =>
    counts ? (await get<Api["Page_Namespace"]>("/v1/namespaces", { limit: 1_000 }, signal)).items : undefined,
  );
  const freezes = useLoad(String(isShown), async (signal) => (isShown ? loadFreezes(signal) : undefined), 10_000);
  // A planned freeze begins and ends without a row in the ledger.
  const held = useRef(counts?.held);
  useEffect(() => {
    if (held.current !== undefined && counts) schedules?.invalidate();
    held.current = counts?.held;
  }, [counts?.held]);

  const countOf = (name: string) => counts?.[name as keyof typeof counts] ?? undefined;
  const total = q || label || finished ? 0 : (countOf(status ?? "total") ?? 0);
  const isFiltered = Boolean(status || label || namespace || q || finished);
  const clear = () => setParams({ status: null, label: null, namespace: null, q: null, finished: null });
  // A link can have any other filter of the API.
  const statuses = [...new Set(["unhealthy", "held", "late", "running", status || "unhealthy"])]
    .filter((value) => value === status || countOf(value) || value === "unhealthy" || value === "held")
    .map((value) => ({
      value,
      status: value === "unhealthy" ? ("failed" as const) : undefined,
      // Only the cluster's own delays count, such as an outage, and not the wait for a worker.
      label: value === "late" ? "Delayed" : capitalize(value),
      count: countOf(value),
    }));
  const loadAll = async (signal: AbortSignal) => ({
    items: (await getPages<Schedule>("/v1/schedules", queryOf(chosen), signal, Infinity)).items.filter((schedule) =>
      isWanted(chosen, schedule),
    ),
  });
  return (
    <Page
      title="Schedules"
      aside={<Figures {...lastDay} namespace={namespace} />}
      actions={
        <>
          <Export name="schedules" load={loadAll} columns={EXPORTED} />
          <Button
            kind="primary"
            icon="plus"
            needs="write"
            data-shortcut="n"
            title="New schedule (n)"
            onClick={() => setCreating(true)}
          >
            New schedule
          </Button>
        </>
      }
    >
      {schedules && (
        <div class="toolbar schedule-tools">
          <SearchField />
          <Choices<string>
            label="Status"
            value={status ?? ""}
            choices={[{ value: "", label: "All", count: counts?.total }, ...statuses]}
            onChange={(value) => setParams({ status: value || null })}
          />
          <ParamSelect name="namespace" all="All namespaces" options={sizes?.map(({ name }) => name) ?? []} />
          <ParamSelect name="label" all="All labels" options={[]} />
          {Boolean(finished || counts?.finished) && (
            <Select
              class={finished ? "active" : ""}
              aria-label="Finished schedules"
              value={finished ?? ""}
              options={FINISHED}
              onChange={(finished) => setParams({ finished })}
            />
          )}
          <div class="end">
            {axis && (
              <Select
                class="active"
                aria-label="Time range"
                value={axis}
                options={AXES}
                onChange={(range) => setParams({ range })}
              />
            )}
            <Choices
              label="View"
              value={axis ? "axis" : "list"}
              choices={choicesOf({ list: "Results", axis: "Time axis" })}
              onChange={(view) => setParams({ range: view === "axis" ? "6h" : null })}
            />
          </div>
        </div>
      )}
      {freezes.data?.map(
        (window) =>
          window.state === "active" &&
          !isRestoreHold(window) &&
          (!namespace || (window.namespace ?? namespace) === namespace) && (
            <MaintenanceNotice key={window.name} kind="freeze" window={window} />
          ),
      )}
      {problems.value && !isSelection(chosen) && schedules && (
        <Attention
          {...problems.value}
          list={schedules}
          namespace={namespace}
          actions={actions}
          reload={reloadProblems}
          advisories={advisoriesOf(overview, lastDay.unstarted)}
          isChecked={Boolean(overview && lastDay.unstarted)}
        />
      )}
      {schedules?.error.value && schedules.rows.value.length === 0 ? (
        <Failure error={schedules.error.value} retry={async () => reload()} />
      ) : schedules ? (
        <ScheduleTable
          list={schedules}
          total={total}
          axis={axis}
          namespace={namespace}
          isGrouped={sort !== "next"}
          sizes={isSelection(chosen) || label || finished ? undefined : sizes}
          problems={isSelection(chosen) ? undefined : problems.value}
          hasReasons={isSelection(chosen)}
          actions={actions}
          reload={reload}
          onFreeze={setFrozen}
        >
          {isFiltered ? (
            <Empty title="No schedule matches the filters">
              <Button onClick={clear}>Show all schedules</Button>
            </Empty>
          ) : (
            <Empty title="No schedules yet">
              <p>A schedule runs a command, calls a webhook or sends a job to a queue at the times that you set.</p>
              <Button kind="primary" needs="write" icon="plus" onClick={() => setCreating(true)}>
                Create the first schedule
              </Button>
              <p>Or import an existing crontab:</p>
              <CommandLine text={IMPORT} />
            </Empty>
          )}
        </ScheduleTable>
      ) : (
        <div class="card loading" role="status">
          Loading …
        </div>
      )}
      {isCreating && <ScheduleEditor onClose={() => setCreating(false)} />}
      {frozen && (
        <MaintenanceDialog
          kind="freeze"
          namespace={frozen}
          onSaved={freezes.reload}
          onClose={() => setFrozen(undefined)}
        />
      )}
      {actions.dialogs}
      <RunCard />
    </Page>
  );
}

function SearchField() {
  const q = params.value.get("q") ?? "";
  const [text, setText] = useState(q);
  const settled = useDebounced(text, 200);
  useEffect(() => setParams({ q: settled || null }), [settled]);
  useEffect(() => {
    if (q !== settled) setText(q);
  }, [q]);
  return <Search value={text} placeholder="Name, key=value or zone" onInput={setText} />;
}
