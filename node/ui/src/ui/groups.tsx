/** Groups of runs that can be selected, as a whole or one by one. */

import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import { count, plural } from "../format";
import { scheduleHref } from "../router";
import { Button } from "./controls";
import { ScheduleName } from "./firing-table";
import { Ago } from "./layout";
import { type Status, StatusIcon } from "./status";

interface Group<T> {
  schedule: string;
  title: string;
  /** Replaces the title on the page. */
  label?: ComponentChildren;
  /** The cause, or a possible action. */
  hint?: ComponentChildren;
  status: Status;
  /** Newest first. */
  items: T[];
  count: number;
  latest: string;
}

/** Sorts items into groups, in the order of their newest items. */
export function groupBy<T>(items: readonly T[], keyOf: (item: T) => string): T[][] {
  const groups = new Map<string, T[]>();
  for (const item of items) {
    const key = keyOf(item);
    groups.get(key)?.push(item) ?? groups.set(key, [item]);
  }
  return [...groups.values()];
}

/** Returns the selected items as ranges without a gap: no item between two items of a range is left out. */
export function selectedRanges<T>(items: readonly T[], isSelected: (item: T) => boolean): T[][] {
  const ranges: T[][] = [];
  items.forEach((item, place) => {
    if (!isSelected(item)) return;
    if (place > 0 && isSelected(items[place - 1]!)) ranges.at(-1)!.push(item);
    else ranges.push([item]);
  });
  return ranges;
}

/** Rows of a group that are shown when it is open. */
const SHOWN = 100;

interface GroupsProps<T> {
  groups: Group<T>[];
  keyOf: (item: T) => string;
  render: (item: T) => ComponentChildren;
  selected: ReadonlySet<string>;
  onSelect: (selected: ReadonlySet<string>) => void;
  /** The word for one item, such as `dead letter`. */
  unit: string;
  /** The number of runs that are selected. */
  selectedCount: number;
  actions: ComponentChildren;
}

export function Groups<T>({ groups, keyOf, render, selected, onSelect, unit, selectedCount, actions }: GroupsProps<T>) {
  const [open, setOpen] = useState<ReadonlySet<string>>(new Set());
  const check = (items: T[], label: string) => {
    const keys = items.map(keyOf);
    const chosen = keys.filter((key) => selected.has(key)).length;
    const isAll = chosen === keys.length && chosen > 0;
    return (
      <input
        type="checkbox"
        aria-label={label}
        checked={isAll}
        indeterminate={chosen > 0 && !isAll}
        onChange={() => onSelect(isAll ? new Set([...selected].filter((key) => !keys.includes(key))) : new Set([...selected, ...keys]))}
      />
    );
  };
  return (
    <>
      <div class="group-bar">
        <label>
          {check(groups.flatMap(({ items }) => items), "Select all")}
          <span role="status">{selectedCount > 0 ? `${count(selectedCount)} selected` : "Select all"}</span>
        </label>
        <div class="actions">{actions}</div>
      </div>
      <ul class="groups">
        {groups.map((group) => {
          const { schedule, title, label = title, hint, status, items, latest } = group;
          const key = `${schedule} ${title}`;
          const isOpen = open.has(key);
          const toggle = () => setOpen(new Set(isOpen ? [...open].filter((other) => other !== key) : [...open, key]));
          return (
            <li key={key}>
              <div class="group">
                {check(items, `Select ${key}`)}
                <StatusIcon status={status} />
                <div class="group-title">
                  <a href={scheduleHref(schedule)} data-row>
                    <ScheduleName name={schedule} />
                  </a>
                  <div class={status}>{label}</div>
                  {hint && <div class="muted">{hint}</div>}
                </div>
                <div class="group-count">
                  {plural(group.count, unit)}
                  <div class="muted">
                    last <Ago at={latest} />
                  </div>
                </div>
                <Button kind="quiet" icon="down" class={isOpen ? "open" : ""} label={isOpen ? "Hide the list" : "Show the list"} aria-expanded={isOpen} onClick={toggle} />
              </div>
              {isOpen && (
                <ul class="group-items">
                  {items.slice(0, SHOWN).map((item) => (
                    <li key={keyOf(item)}>
                      {check([item], `Select this ${unit}`)}
                      {render(item)}
                    </li>
                  ))}
                  {items.length > SHOWN && <li class="muted">and {count(items.length - SHOWN)} more</li>}
                </ul>
              )}
            </li>
          );
        })}
      </ul>
    </>
  );
}
