/** A long list of which only the visible rows exist. */

import type { ComponentChildren } from "preact";
import { useEffect, useMemo, useRef, useState } from "preact/hooks";

interface RowsProps<T> {
  items: readonly T[];
  /** The number of rows when all of them are loaded. The missing ones are shown as placeholders. */
  total?: number;
  height: number;
  /** For rows that do not have the height `height`. It is called again when `items` changes. */
  heightOf?: (item: T) => number;
  keyOf: (item: T) => string;
  render: (item: T, place: number) => ComponentChildren;
  /** Called with the places of the visible rows, to load more of them. */
  onVisible?: (first: number, end: number) => void;
}

/** Rows above and below the visible ones, so that fast scrolling shows no gaps. */
const SPARE = 8;
/** The least height of what is above a list: the navigation, a heading and the filters. */
const ABOVE = 200;

export function Rows<T>({ items, total = 0, height, heightOf, keyOf, render, onVisible }: RowsProps<T>) {
  const root = useRef<HTMLDivElement>(null);
  const listener = useRef(onVisible);
  listener.current = onVisible;
  const [[first, end], setVisible] = useState<[number, number]>(() => [0, Math.ceil((innerHeight - ABOVE) / height)]);
  const length = Math.max(total, items.length);
  const tops = useMemo(() => {
    const tops = [0];
    for (let row = 0; row < length; row++) tops.push(tops[row]! + (heightOf && row < items.length ? heightOf(items[row]!) : height));
    return tops;
  }, [items, length, height]);
  useEffect(() => {
    const update = () => {
      // The rows can be gone before this effect runs.
      if (!root.current) return;
      const top = root.current.getBoundingClientRect().top;
      const from = Math.max(0, tops.findLastIndex((y) => y <= -top) - SPARE);
      const to = Math.min(length, tops.findLastIndex((y) => y < innerHeight - top) + 1 + SPARE);
      setVisible((old) => (old[0] === from && old[1] === to ? old : [from, to]));
      listener.current?.(from, to);
    };
    update();
    addEventListener("scroll", update, { passive: true });
    addEventListener("resize", update);
    return () => {
      removeEventListener("scroll", update);
      removeEventListener("resize", update);
    };
  }, [tops]);
  const place = (row: number) => ({ transform: `translateY(${tops[row]}px)`, height: `${tops[row + 1]! - tops[row]!}px` });
  const missing = Math.max(0, Math.min(end, length) - Math.max(first, items.length));
  return (
    <div ref={root} class="rows" role="rowgroup" style={{ height: `${tops[length]}px` }}>
      {items.slice(first, end).map((item, offset) => (
        <div key={keyOf(item)} class="row-place" role="presentation" style={place(first + offset)}>
          {render(item, first + offset)}
        </div>
      ))}
      {Array.from({ length: missing }, (_, offset) => (
        <div key={`missing ${offset}`} class="row-place missing" aria-hidden="true" style={place(Math.max(first, items.length) + offset)} />
      ))}
    </div>
  );
}
