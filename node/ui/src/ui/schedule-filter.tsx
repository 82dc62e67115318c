/** Filters of lists about schedules. They are parameters of the address, so that links can set them. */

import { useId, useState } from "preact/hooks";
import { type Api, get } from "../api/client";
import { moment, zoneLabel } from "../format";
import { useDebounced, useLoad } from "../load";
import { params, setParams } from "../router";
import { now } from "../state";
import { Button, Choices } from "./controls";
import { Icon } from "./icons";

/** The chosen schedule or namespace, as parameters of a request. */
export function scheduleQuery() {
  return { schedule: params.value.get("schedule"), namespace: params.value.get("namespace") };
}

/** A field for a schedule or a namespace, which suggests the names that exist. */
export function ScheduleFilter() {
  const { schedule, namespace } = scheduleQuery();
  const chosen = schedule ?? (namespace ? `${namespace}/` : "");
  const [text, setText] = useState<string>();
  const wanted = useDebounced(text ?? "");
  const list = useId();
  const found = useLoad(wanted, (signal) => (wanted ? get<Api["ListAnswer"]>("/v1/schedules", { q: wanted.replace(/^.*\//, "") || null, limit: 50 }, signal) : Promise.resolve({ items: [] })));
  const names = (found.data?.items ?? []).map(({ namespace, name }) => `${namespace}/${name}`);
  const options = [...new Set(names.map((name) => `${name.split("/")[0]}/`)), ...names];

  const choose = (value: string) => {
    const [first, second] = value.trim().split("/");
    setText(undefined);
    setParams({ schedule: second ? value.trim() : null, namespace: second ? null : (first ?? null) });
  };
  return (
    <form
      class="search"
      onSubmit={(event) => {
        event.preventDefault();
        choose(text ?? chosen);
      }}
    >
      <Icon name="search" />
      <input
        type="search"
        data-shortcut="/"
        list={list}
        value={text ?? chosen}
        placeholder="All schedules"
        aria-label="Schedule or namespace"
        onInput={({ currentTarget: { value } }) => (!value || options.includes(value) ? choose(value) : setText(value))}
        onBlur={() => text !== undefined && choose(text)}
      />
      <kbd aria-hidden="true">/</kbd>
      <datalist id={list}>
        {options.map((option) => (
          <option key={option} value={option} />
        ))}
      </datalist>
    </form>
  );
}

const RANGES = { "1h": 1, "24h": 24, "7d": 168, all: 0 } as const;
type Span = keyof typeof RANGES;

/** Returns the chosen time range. Links can also set `after` and `before`. */
export function timeQuery(initial: Span) {
  const [after, before] = [params.value.get("after"), params.value.get("before")];
  if (after || before) return { after, before };
  const hours = RANGES[(params.value.get("range") ?? initial) as Span] ?? 0;
  return { after: hours ? new Date(Date.now() - hours * 3_600_000).toISOString() : null, before: null };
}

export function TimeFilter({ initial }: { initial: Span }) {
  const [after, before] = [params.value.get("after"), params.value.get("before")];
  if (after || before) {
    const text = [after, before].map((at) => (at ? moment(at, now.peek()) : "")).join(" – ");
    return (
      <Button icon="close" title="Remove this filter" onClick={() => setParams({ after: null, before: null })}>
        {text} {zoneLabel()}
      </Button>
    );
  }
  return (
    <Choices
      label="Time range"
      value={(params.value.get("range") ?? initial) as Span}
      choices={(Object.keys(RANGES) as Span[]).map((value) => ({ value, label: value === "all" ? "All" : value }))}
      onChange={(value) => setParams({ range: value === initial ? null : value })}
    />
  );
}
