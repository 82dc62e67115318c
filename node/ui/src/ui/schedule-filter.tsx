/** Filters of lists about schedules. They are parameters of the address, so that links can set them. */

import { useId, useState } from "preact/hooks";
import { type Api, get } from "../api/client";
import { nameOf } from "../api/names";
import { Row, Select, Time } from "../form/fields";
import { FormDialog, invalid } from "../form/form";
import { choicesOf, moment, zoneLabel } from "../format";
import { useDebounced, useLoad } from "../load";
import { params, setParams } from "../router";
import { now } from "../state";
import { Button, Choices } from "./controls";
import { Icon } from "./icons";

/** The chosen schedule or namespace, as parameters of a request. */
export function scheduleQuery() {
  return { schedule: params.value.get("schedule"), namespace: params.value.get("namespace") };
}

/** The most schedules that are offered for a part of a name. */
const OFFERED = 8;

async function namesWith(q: string, signal?: AbortSignal): Promise<string[]> {
  return q ? (await get<Api["Page_Schedule"]>("/v1/schedules", { q, limit: 50 }, signal)).items.map(nameOf) : [];
}

/** A field for a schedule or a namespace. A part of a name selects the schedule that has it, or offers those that do. */
export function ScheduleFilter() {
  const { schedule, namespace } = scheduleQuery();
  const chosen = schedule ?? (namespace ? `${namespace}/` : "");
  const [text, setText] = useState<string>();
  const [offered, setOffered] = useState<string[]>();
  const wanted = useDebounced(text ?? "");
  const list = useId();
  const names = useLoad(wanted, (signal) => namesWith(wanted.trim(), signal)).data ?? [];
  const options = [...new Set(names.map((name) => `${name.split("/")[0]}/`)), ...names];

  const choose = (value: string) => {
    const [first, second] = value.split("/");
    setText(undefined);
    setOffered(undefined);
    setParams({ schedule: second ? value : null, namespace: second ? null : (first ?? null) });
  };
  const find = async (part: string) => {
    const found = await namesWith(part).catch((): string[] => []);
    if (found.some((name) => name.startsWith(`${part}/`))) choose(`${part}/`);
    // A deleted schedule is not found, and still has its history.
    else if (!part || part.endsWith("/") || found.includes(part) || (found.length === 0 && part.includes("/")))
      choose(part);
    else if (found.length === 1 && found[0]) choose(found[0]);
    else setOffered(found.slice(0, OFFERED));
  };
  return (
    <>
      <form
        class="search"
        onSubmit={(event) => {
          event.preventDefault();
          void find((text ?? chosen).trim());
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
          // Only a choice from the list has no `inputType`, or that of a replacement. A typed name can go on.
          onInput={({ currentTarget: { value }, inputType }) =>
            !value || (inputType !== "insertText" && options.includes(value)) ? choose(value) : setText(value)
          }
          onBlur={() => text !== undefined && !offered && void find(text.trim())}
        />
        {/* biome-ignore lint/a11y/noAriaHiddenOnFocusable: a kbd element takes no focus */}
        <kbd aria-hidden="true">/</kbd>
        <datalist id={list}>
          {options.map((option) => (
            <option key={option} value={option} />
          ))}
        </datalist>
      </form>
      {offered && (
        <div class="offered" role="status">
          {offered.length > 0 ? "Which schedule?" : "No schedule has this in its name."}
          {offered.map((name) => (
            <Button key={name} onClick={() => choose(name)}>
              {name}
            </Button>
          ))}
        </div>
      )}
    </>
  );
}

const SPANS = choicesOf({ "1h": "1h", "24h": "24h", "7d": "7d", all: "All" });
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
  const [isOpen, setOpen] = useState(false);
  const text = [after, before].map((at) => (at ? moment(at, now.peek()) : "")).join(" – ");
  const apply = async ({ after = null, before = null }: { after?: string | null; before?: string | null }) => {
    if (after && before && Date.parse(before) <= Date.parse(after))
      throw invalid("/before", "the end must be after the start");
    setParams({ after, before, range: null });
  };
  return (
    <>
      {after || before ? (
        <>
          <Button title="Change the dates" onClick={() => setOpen(true)}>
            {text} {zoneLabel()}
          </Button>
          <Button icon="close" label="Remove the dates" onClick={() => setParams({ after: null, before: null })} />
        </>
      ) : (
        <>
          <Choices
            label="Time range"
            value={(params.value.get("range") ?? initial) as Span}
            choices={SPANS}
            onChange={(value) => setParams({ range: value === initial ? null : value })}
          />
          <Button onClick={() => setOpen(true)}>Dates …</Button>
        </>
      )}
      {isOpen && (
        <FormDialog
          title="Scheduled times"
          initial={{ after, before }}
          confirm="Show"
          action={apply}
          onClose={() => setOpen(false)}
        >
          <Row>
            <Time at="/after" label="After" />
            <Time at="/before" label="Before" />
          </Row>
        </FormDialog>
      )}
    </>
  );
}

/** A filter with a few values. Hidden if there is no choice. */
export function ParamSelect({ name, all, options }: { name: string; all: string; options: string[] }) {
  const value = params.value.get(name) ?? "";
  if (!value && options.length < 2) return null;
  const labels = { "": all, ...Object.fromEntries(options.map((option) => [option, option])) };
  const change = (to: string) => setParams({ [name]: to });
  return <Select class={value && "active"} aria-label={all} value={value} options={labels} onChange={change} />;
}
