/** The list of schedules with their lanes on one time axis. */

import { batch, computed, effect, useSignal } from "@preact/signals";
import type { ComponentChildren } from "preact";
import { useEffect, useMemo, useRef } from "preact/hooks";
import { type LedgerRow, subscribe } from "../../api/live";
import { plural, zoneLabel } from "../../format";
import { params, setParams } from "../../router";
import { density, now, user, zone } from "../../state";
import { Button } from "../../ui/controls";
import { Axis, type Range, useWidth } from "../../ui/lane";
import { Rows } from "../../ui/rows";
import { RunCard } from "../../ui/run-card";
import { useScheduleActions } from "../../ui/schedule-actions";
import { waitingFirings } from "../../ui/waiting";
import { Bulk } from "./bulk";
import { Lanes, PAST, RANGES, type RangeName, windowAt } from "./lanes";
import type { Row, Schedule, ScheduleList } from "./list";
import { LoadRow } from "./load-row";
import { ScheduleRow } from "./row";

interface TableProps {
  list: ScheduleList;
  /** The schedules that wait for a worker now. */
  waiting: Schedule[] | undefined;
  /** The number of schedules when all are loaded, if it is known. */
  total: number;
  name: RangeName;
  namespace: string | null;
  reload: () => void;
  /** Stands here if there are no rows. */
  children: ComponentChildren;
}

export function ScheduleTable({ list, waiting, total, name, namespace, reload, children }: TableProps) {
  const table = useRef<HTMLDivElement>(null);
  const axis = useRef<HTMLDivElement>(null);
  const column = useWidth(axis);
  const isNarrow = (useWidth(table) || innerWidth) < 760;
  const rowHeight = isNarrow ? 92 : density.value === "compact" ? 36 : 48;

  const start = useMemo(() => computed(() => windowAt(name, now.value).from), [name]);
  const range = useMemo(() => windowAt(name, now.peek()), [start.value]);
  const { length } = RANGES[name];
  const width = Math.round((column * (range.to - range.from)) / length);
  useEffect(
    () =>
      // Moves all lanes in whole pixels, so that they stay sharp.
      effect(() => {
        const hidden = ((now.value - PAST * length - range.from) / length) * column;
        table.current?.style.setProperty("--shift", `${-Math.round(hidden)}px`);
      }),
    [range, column],
  );

  const cache = useRef<Partial<Record<RangeName, Lanes>>>({});
  const lanes = (cache.current[name] ??= new Lanes(name));
  const visible = useRef<string[]>([]);
  const show = (first: number, end: number) => {
    visible.current = list.rows.peek().slice(first, end).map((row) => row.name);
    lanes.show(visible.current);
    void list.load(end);
  };
  useEffect(() => {
    lanes.show(visible.current);
    return () => lanes.close();
  }, [lanes, range]);

  const created = useSignal(0);
  useEffect(() => {
    created.value = 0;
    const stop = subscribe((events) =>
      batch(() => {
        for (const event of events) {
          const row = list.apply(event);
          if (row) for (const one of Object.values(cache.current)) one.apply(row.name, event);
          const isNew = event.type === "defined" && event.revision === 1 && !row;
          if (!isNew && event.type !== "deleted") continue;
          // The user's own changes are expected. Those of others must not move the rows.
          if (event.by === user.peek()?.principal) reload();
          else if (isNew) created.value += 1;
        }
      }),
    );
    const timer = setInterval(() => {
      if (document.hidden) return;
      void list.refresh(lanes.visible);
      void list.load(0);
    }, 1_000);
    return () => {
      stop();
      clearInterval(timer);
    };
  }, [list, lanes]);

  const misplaced = useSignal(0);
  useEffect(() => void (misplaced.value = 0), [list]);
  useEffect(() => {
    if (!waiting) return;
    const number = list.applyWaiting(waiting);
    // Rows do not move while the user has scrolled down, points at the list, or has the focus in it.
    const isInUse = scrollY > 120 || table.current?.matches(":hover, :focus-within");
    misplaced.value = isInUse ? number : 0;
    if (number > 0 && !isInUse) reload();
  }, [waiting]);

  const actions = useScheduleActions();
  const selected = useSignal<ReadonlySet<string>>(new Set());
  const last = useRef<Row>(undefined);
  const rows = list.rows.value;
  const select = (row: Row, toHere: boolean) => {
    const [from, to] = [last.current, row].map((one) => rows.indexOf(one!)).sort((one, other) => one - other) as [number, number];
    const changed = new Set(selected.value);
    const isOn = !changed.has(row.name);
    for (const one of toHere && from >= 0 ? rows.slice(from, to + 1) : [row]) isOn ? changed.add(one.name) : changed.delete(one.name);
    selected.value = changed;
    last.current = row;
  };
  const selectAll = async (isOn: boolean) => {
    if (isOn) await list.load(Infinity);
    selected.value = new Set(isOn ? list.rows.peek().map((row) => row.name) : []);
  };
  const isKnown = (event: LedgerRow) => !namespace || list.has(event);

  const isEmpty = rows.length === 0 && list.isComplete.value;
  return (
    <div ref={table} class={`card schedules ${isNarrow ? "narrow" : ""} ${selected.value.size > 0 ? "selecting" : ""}`}>
      <div role="table" aria-label="Schedules" aria-rowcount={total || rows.length} hidden={isEmpty}>
        <div class="table-head" role="rowgroup">
          <div class="schedule-row titles" role="row">
            <div role="columnheader" class="name">
              <input type="checkbox" aria-label="Select all schedules" checked={selected.value.size > 0} indeterminate={selected.value.size > 0 && selected.value.size < rows.length} onClick={(event) => void selectAll(event.currentTarget.checked)} />
              <Sort by="name">Schedule</Sort>
            </div>
            <div role="columnheader">
              <Sort by="next">Next ({zone.value === "schedule" ? "own" : zoneLabel()})</Sort>
            </div>
            <div role="columnheader" class="last">
              Last result
            </div>
            <div role="columnheader" class="lane-cell" ref={axis}>
              <span class="visually-hidden">Runs</span>
              <div class="lane-track" style={{ width: `${width}px` }}>
                <MovingAxis range={range} width={width} />
              </div>
            </div>
          </div>
          <LoadRow name={name} range={range} width={width} namespace={namespace} includes={isKnown} />
        </div>
        <Rows
          items={rows}
          total={list.isComplete.value ? rows.length : Math.max(total, rows.length + 10)}
          height={rowHeight}
          keyOf={(row) => row.name}
          onVisible={show}
          render={(row) => (
            <ScheduleRow
              row={row}
              lanes={lanes}
              range={range}
              width={width}
              height={isNarrow ? 34 : rowHeight}
              isSelected={selected.value.has(row.name)}
              onSelect={select}
              actions={actions}
            />
          )}
        />
      </div>
      {isEmpty && children}
      {selected.value.size > 0 ? (
        <Bulk
          names={[...selected.value]}
          waiting={rows.reduce((sum, row) => sum + (selected.value.has(row.name) ? waitingFirings(row.schedule.value) : 0), 0)}
          onDone={() => (selected.value = new Set())}
        />
      ) : misplaced.value > 0 ? (
        <Button class="floating" icon="warning" onClick={() => (reload(), scrollTo(0, 0))}>
          Show {plural(misplaced.value, "waiting schedule")}
        </Button>
      ) : (
        created.value > 0 && (
          <Button class="floating" icon="refresh" onClick={reload}>
            Show {plural(created.value, "new schedule")}
          </Button>
        )
      )}
      {actions.dialogs}
      <RunCard />
    </div>
  );
}

/** The axis is drawn again only when the time has moved by a pixel. */
function MovingAxis({ range, width }: { range: Range; width: number }) {
  const step = (range.to - range.from) / Math.max(1, width);
  const at = useMemo(() => computed(() => Math.floor(now.value / step) * step), [step]);
  return <Axis range={range} now={at.value} width={width} />;
}

/** The title of a column that sorts. A second click returns to the normal order, with problems first. */
function Sort({ by, children }: { by: string; children: ComponentChildren }) {
  const isActive = params.value.get("sort") === by;
  return (
    <button type="button" class="sort" aria-pressed={isActive} title={isActive ? "Show problems first" : "Sort by this column"} onClick={() => setParams({ sort: isActive ? null : by })}>
      {children}
      {isActive && " ↓"}
    </button>
  );
}
