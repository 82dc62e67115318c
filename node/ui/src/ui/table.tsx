/** A table of up to some hundred rows. On a phone each row is a block, and each cell has the title of its column. */

import type { ComponentChildren } from "preact";

export interface Column<T> {
  title: string;
  cell: (item: T) => ComponentChildren;
  /** `number` aligns to the right. */
  class?: string;
}

interface TableProps<T> {
  label: string;
  columns: Column<T>[];
  items: readonly T[];
  keyOf: (item: T) => string | number;
  /** Shown if there are no items. */
  children?: ComponentChildren;
}

export function Table<T>({ label, columns, items, keyOf, children }: TableProps<T>) {
  if (items.length === 0) return <>{children}</>;
  return (
    <div class="table-scroll">
      <table class="table stacked" aria-label={label}>
        <thead>
          <tr>
            {columns.map(({ title, class: name }) => (
              <th key={title} scope="col" class={name}>
                {title || <span class="visually-hidden">Actions</span>}
              </th>
            ))}
          </tr>
        </thead>
        <tbody>
          {items.map((item) => (
            <tr key={keyOf(item)}>
              {columns.map(({ title, cell, class: name = "" }) => (
                <td key={title} class={title ? name : `${name} row-actions`} data-title={title}>
                  <div>{cell(item)}</div>
                </td>
              ))}
            </tr>
          ))}
        </tbody>
      </table>
    </div>
  );
}
