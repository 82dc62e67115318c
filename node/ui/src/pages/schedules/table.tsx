/** The list of schedules, in groups by namespace: with their last results, or with their lanes on one time axis. */

// biome-ignore-all lint/a11y/useSemanticElements: only the visible rows exist, at positions that a table cannot give them
// biome-ignore-all lint/a11y/useFocusableInteractive: rows and headers of a table take no focus, unlike those of a grid

import { batch, computed, effect, useSignal } from "@preact/signals";
import type { ComponentChildren } from "preact";
import { useEffect, useMemo, useRef } from "preact/hooks";
import type { Api } from "../../api/client";
import { type LedgerRow, subscribe } from "../../api/live";
import { plural, zoneLabel } from "../../format";
import { params, setParams } from "../../router";
import { density, isNarrow, now, screenWidth, user, zone } from "../../state";
import { Button } from "../../ui/controls";
import { healthOf } from "../../ui/health";
import { Axis, PAST, type Range, useWidth } from "../../ui/lane";
import { Rows } from "../../ui/rows";
import type { ScheduleActions } from "../../ui/schedule-actions";
import { shortWhenText } from "../../ui/timers";
import type { Problems } from "./attention";
import { Bulk } from "./bulk";
import { Lanes, RANGES, type RangeName, windowAt } from "./lanes";
import type { Row, ScheduleList } from "./list";
import { LoadRow } from "./load-row";
import { ScheduleRow } from "./row";

interface TableProps {
  list: ScheduleList;
  /** The number of schedules when all are loaded, if it is known. */
  total: number;
  /** The range of the time axis. Without it, the rows have their last results. */
  axis: RangeName | undefined;
  namespace: string | null;
  isGrouped: boolean;
  /** The numbers of schedules in the groups, if they are known. */
  sizes: Api["Namespace"][] | undefined;
  /** The unhealthy schedules, for the numbers of the groups. */
  problems: Problems | undefined;
  /** Adds a line with the reason to the schedules that are not healthy. */
  hasReasons: boolean;
  actions: ScheduleActions;
  reload: () => void;
  onFreeze: (namespace: string) => void;
  /** Stands here if there are no rows. */
  children: ComponentChildren;
}

/** A schedule, or the heading of the group that begins with it. */
interface Line {
  row: Row;
  isHeading: boolean;
  hasReason: boolean;
  height: number;
}

const HEADING = 30;
/** The height of a line of text. */
const TEXT = 18;

/** Returns the characters that fit into a line of the columns Schedule and When, in a wide font. The numbers follow the styles. */
function charsIn(width: number): [name: number, when: number] {
  const [name, others] = width > 1_200 ? [330, 600] : [260, 450];
  return [(name - 52) / 9.5, Math.max(10, (Math.min(width, 1_680) - name - others - 12) / 7.8)];
}

export function ScheduleTable({
  list,
  total,
  axis,
  namespace,
  isGrouped,
  sizes,
  problems,
  hasReasons,
  actions,
  reload,
  onFreeze,
  children,
}: TableProps) {
  const table = useRef<HTMLDivElement>(null);
  const axisCell = useRef<HTMLDivElement>(null);
  const column = useWidth(axisCell, axis !== undefined);
  const isPhone = isNarrow.value;
  const rowHeight = isPhone ? (axis ? 68 : 52) : density.value === "compact" ? 36 : 44;
  const [nameChars, whenChars] = charsIn(screenWidth.value);
  const rows = list.rows.value;
  const lines = useMemo(
    () =>
      rows.flatMap((row, place): Line[] => {
        const schedule = row.schedule.peek();
        const hasReason = hasReasons && !axis && Boolean(healthOf(schedule).reason);
        const nameLines =
          Math.ceil((isGrouped ? schedule.name : row.name).length / nameChars) +
          Math.ceil((schedule.display_name ?? "").length / nameChars);
        const texts = isPhone
          ? 2
          : Math.max(2, nameLines, axis ? 0 : Math.ceil(shortWhenText(schedule).length / whenChars));
        const reason = hasReason ? (isPhone ? 3 : 1) : 0;
        const line = { row, isHeading: false, hasReason, height: rowHeight + (texts - 2 + reason) * TEXT };
        const isFirst = isGrouped && rows[place - 1]?.schedule.peek().namespace !== schedule.namespace;
        return isFirst ? [{ ...line, isHeading: true, height: HEADING }, line] : [line];
      }),
    [rows, rowHeight, isGrouped, hasReasons, axis, whenChars],
  );

  const name = axis ?? "6h";
  const start = useMemo(() => computed(() => windowAt(name, now.value).from), [name]);
  const range = useMemo(() => windowAt(name, now.peek()), [start.value]);
  const { length } = RANGES[name];
  const width = Math.round((column * (range.to - range.from)) / length);
  useEffect(() => {
    if (!axis) return;
    // Moves all lanes in whole pixels, so that they stay sharp.
    return effect(() => {
      const hidden = ((now.value - PAST * length - range.from) / length) * column;
      table.current?.style.setProperty("--shift", `${-Math.round(hidden)}px`);
    });
  }, [axis, range, column]);

  const cache = useRef<Partial<Record<RangeName, Lanes>>>({});
  if (axis) cache.current[axis] ??= new Lanes(axis);
  const lanes = axis && cache.current[axis];
  const visible = useRef<string[]>([]);
  const show = (first: number, end: number) => {
    visible.current = lines.slice(first, end).map(({ row }) => row.name);
    lanes?.show(visible.current);
    void list.load(end - (lines.length - rows.length));
  };
  useEffect(() => {
    lanes?.show(visible.current);
    return () => {
      // A lane that is not visible is loaded again when it is.
      lanes?.show([]);
      lanes?.close();
    };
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
      void list.refresh(new Set(visible.current));
      void list.load(0);
    }, 1_000);
    return () => {
      stop();
      clearInterval(timer);
    };
  }, [list]);

  const selected = useSignal<ReadonlySet<string>>(new Set());
  useEffect(() => {
    selected.value = new Set();
  }, [params.value]);
  const chosen = rows.filter((row) => selected.value.has(row.name)).map((row) => row.schedule.peek());
  const last = useRef<Row>(undefined);
  const select = (row: Row, toHere: boolean) => {
    const [from, to] = [last.current, row]
      .map((one) => (one ? rows.indexOf(one) : -1))
      .sort((one, other) => one - other) as [number, number];
    const changed = new Set(selected.value);
    const isOn = !changed.has(row.name);
    for (const one of toHere && from >= 0 ? rows.slice(from, to + 1) : [row])
      isOn ? changed.add(one.name) : changed.delete(one.name);
    selected.value = changed;
    last.current = row;
  };
  const selectAll = async (isOn: boolean) => {
    if (isOn) await list.load(Infinity);
    selected.value = new Set(isOn ? list.rows.peek().map((row) => row.name) : []);
  };
  const isKnown = (event: LedgerRow) => !namespace || list.has(event);

  const isEmpty = rows.length === 0 && list.isComplete.value;
  const missing = list.isComplete.value ? 0 : Math.max(total - rows.length, 10);
  return (
    <div ref={table} class={`card schedules ${axis ? "with-axis" : ""} ${chosen.length > 0 ? "selecting" : ""}`}>
      <div role="table" aria-label="Schedules" aria-rowcount={lines.length + missing + 1} hidden={isEmpty}>
        <div class="table-head" role="rowgroup">
          <div class="schedule-row titles" role="row">
            <div role="columnheader" class="name">
              <input
                type="checkbox"
                aria-label="Select all schedules"
                checked={chosen.length > 0}
                indeterminate={chosen.length > 0 && chosen.length < rows.length}
                onClick={(event) => void selectAll(event.currentTarget.checked)}
              />
              <Sort by={null}>Schedule</Sort>
            </div>
            {!axis &&
              ["Target", "When", "Last 20 results", "Last result"].map((title) => (
                <div key={title} role="columnheader">
                  {title}
                </div>
              ))}
            <div role="columnheader">
              <Sort by="next">Next ({zone.value === "schedule" ? "own" : zoneLabel()})</Sort>
            </div>
            {axis && (
              <div role="columnheader" class="lane-cell" ref={axisCell}>
                <span class="visually-hidden">Firings</span>
                <div class="lane-track" style={{ width: `${width}px` }}>
                  <MovingAxis range={range} width={width} />
                </div>
              </div>
            )}
          </div>
          {axis && <LoadRow name={axis} range={range} width={width} namespace={namespace} includes={isKnown} />}
        </div>
        <Rows
          items={lines}
          total={lines.length + missing}
          height={rowHeight}
          heightOf={({ height }) => height}
          keyOf={({ row, isHeading }) => `${row.name} ${isHeading}`}
          onVisible={show}
          render={({ row, isHeading, hasReason }) =>
            isHeading ? (
              <Heading
                namespace={row.schedule.peek().namespace}
                sizes={sizes}
                problems={problems}
                onFreeze={onFreeze}
              />
            ) : (
              <ScheduleRow
                row={row}
                axis={lanes && { lanes, range, width, height: isPhone ? 34 : rowHeight }}
                isGrouped={isGrouped}
                hasReason={hasReason}
                isSelected={selected.value.has(row.name)}
                onSelect={select}
                actions={actions}
              />
            )
          }
        />
      </div>
      {isEmpty && children}
      {chosen.length > 0 ? (
        <Bulk selected={chosen} onDone={() => (selected.value = new Set())} />
      ) : (
        created.value > 0 && (
          <Button class="floating" icon="refresh" onClick={reload}>
            Show {plural(created.value, "new schedule")}
          </Button>
        )
      )}
    </div>
  );
}

function Heading({
  namespace,
  sizes,
  problems,
  onFreeze,
}: { namespace: string } & Pick<TableProps, "sizes" | "problems" | "onFreeze">) {
  const unhealthy = problems?.schedules.filter((schedule) => schedule.namespace === namespace).length ?? 0;
  const hasMore = problems?.hasMore && problems.schedules.at(-1)?.namespace === namespace;
  const size = sizes?.find(({ name }) => name === namespace)?.schedules;
  return (
    <div class="group-heading" role="row">
      <div role="rowheader">
        <strong>{namespace}</strong> {size !== undefined && <span class="muted">{plural(size, "schedule")}</span>}
        {unhealthy > 0 && <span class="failed">{` · ${unhealthy}${hasMore ? "+" : ""} unhealthy`}</span>}
        <Button
          kind="quiet"
          icon="freeze"
          label={`Freeze ${namespace}`}
          needs="operate"
          onClick={() => onFreeze(namespace)}
        >
          Freeze
        </Button>
      </div>
    </div>
  );
}

/** The axis is drawn again only when the time has moved by a pixel. */
function MovingAxis({ range, width }: { range: Range; width: number }) {
  const step = (range.to - range.from) / Math.max(1, width);
  const at = useMemo(() => computed(() => Math.floor(now.value / step) * step), [step]);
  return <Axis range={range} now={at.value} width={width} />;
}

/** The title of a column that sorts. `null` is the order by name. */
function Sort({ by, children }: { by: "next" | null; children: ComponentChildren }) {
  const isActive = (params.value.get("sort") === "next") === (by === "next");
  return (
    <button
      type="button"
      class="sort"
      aria-pressed={isActive}
      title="Sort by this column"
      onClick={() => setParams({ sort: by })}
    >
      {children}
      {isActive && " ↓"}
    </button>
  );
}
