/** The fields that say when a schedule runs, with a preview of its next times. */

import type { ComponentChildren } from "preact";
import { useRef } from "preact/hooks";
import type { Api } from "../api/client";
import { Check, Choice, Integer, List, More, Row, Select, Text, Time, Words } from "../form/fields";
import { useForm, useSwitch } from "../form/form";
import { CalendarPicker, SchedulePicker, ZonePicker } from "../form/pickers";
import { choicesOf, localZone } from "../format";
import { Button, Choices, Field } from "../ui/controls";
import { Icon } from "../ui/icons";
import { NextTimes } from "../ui/next-times";
import { useFixedDelay } from "./policies";

const MODES = { specs: "At set times", after: "After other jobs", none: "On demand" };
type Mode = keyof typeof MODES;

const PRESETS = {
  "Every 5 minutes": "*/5 * * * *",
  Hourly: "0 * * * *",
  Nightly: "30 2 * * *",
  Weekdays: "0 9 * * mon-fri",
  Weekly: "0 9 * * mon",
  Monthly: "0 9 1 * *",
};
const DAY_MATCHES = { any: "Either must match", all: "Both must match" };
const HOUR = 3_600_000;

export const firstSpec = () => ({ cron: "0 9 * * *", time_zone: localZone() });
const soon = () => new Date(Math.ceil(Date.now() / HOUR + 1) * HOUR).toISOString();

/** The label of each kind, and its first value. The kind is the name of a field of that value. */
type Kinds = Record<string, [label: string, create: () => object]>;

const SPECS: Kinds = {
  cron: ["Cron", firstSpec],
  every: ["Interval", () => ({ every: "1h" })],
  fixed_delay: ["Fixed delay", () => ({ fixed_delay: "10m" })],
  at: ["Once", () => ({ at: soon() })],
  rrule: [
    "Recurrence",
    () => ({ rrule: "FREQ=MONTHLY;BYDAY=-1FR", start: soon().slice(0, 19), time_zone: localZone() }),
  ],
};
const EXCLUSIONS: Kinds = {
  calendar: ["Calendar", () => ({ calendar: "" })],
  dates: ["Dates", () => ({ dates: [] })],
  cron: ["Cron", () => ({ cron: "* * * * sat,sun", time_zone: localZone() })],
};

const NO_TIMES = {
  "/catch_up": undefined,
  "/exclude": undefined,
  "/if_excluded": undefined,
  "/retry/until_next": undefined,
};

/** Returns the kind of the object at a place, and the field that changes it. */
function useKind(at: string, kinds: Kinds, label: string) {
  const { get } = useForm();
  const names = Object.keys(kinds);
  // An emptied field is removed, and the object then shows no kind.
  const last = useRef(names[0] ?? "");
  const kind = names.find((name) => get(`${at}/${name}`) !== undefined) ?? last.current;
  last.current = kind;
  const isAlone = at === "/specs/0" && !get("/specs/1");
  const offered = Object.entries(kinds).filter(([name]) => name !== "fixed_delay" || isAlone);
  const options = Object.fromEntries(offered.map(([name, [text]]) => [name, text]));
  const switchKind = useSwitch(kind);
  const switchDelay = useSwitch(kind === "fixed_delay");
  const change = (to: string) => {
    switchKind(to, { [at]: kinds[to]?.[1]() });
    switchDelay(to === "fixed_delay", NO_TIMES);
  };
  const field = (
    <Field label={label}>{(ids) => <Select {...ids} value={kind} options={options} onChange={change} />}</Field>
  );
  return [kind, field] as const;
}

function Spec({ at }: { at: string }) {
  const { set } = useForm();
  const [kind, kindField] = useKind(at, SPECS, "Rule");
  const hasZone = kind === "cron" || kind === "rrule";
  return (
    <>
      <div class="field-row short-first">
        {kindField}
        {kind === "cron" && (
          <Text at={`${at}/cron`} label="Cron expression" mono required hint="Minute, hour, day, month, day of week" />
        )}
        {kind === "every" && <Text at={`${at}/every`} label="Interval" required hint="Such as 30s, 15m or 1h30m" />}
        {kind === "every" && <Time at={`${at}/anchor`} label="Aligned to" />}
        {kind === "fixed_delay" && (
          <Text
            at={`${at}/fixed_delay`}
            label="Delay"
            required
            hint="The first run is due immediately. The delay begins at the end of each run."
          />
        )}
        {kind === "at" && <Time at={`${at}/at`} label="Time" required />}
        {kind === "rrule" && (
          <Text at={`${at}/rrule`} label="Recurrence rule" mono required hint="An RRULE, as in RFC 5545" />
        )}
        {hasZone && <ZonePicker at={`${at}/time_zone`} placeholder="UTC" />}
      </div>
      {kind === "rrule" && <Text at={`${at}/start`} label="Start" hint="A local time, such as 2027-01-29T09:00:00" />}
      {kind === "cron" && (
        <div class="presets">
          {Object.entries(PRESETS).map(([label, cron]) => (
            <Button key={label} onClick={() => set(`${at}/cron`, cron)}>
              {label}
            </Button>
          ))}
        </div>
      )}
      {hasZone && (
        <More title={kind === "cron" ? "Daylight saving time and day matching" : "Daylight saving time"}>
          <Row>
            <Choice
              at={`${at}/dst_gap`}
              label="If DST skips the time"
              options={{ run_after: "Run after the change", skip: "Do not run" }}
            />
            <Choice
              at={`${at}/dst_overlap`}
              label="If DST repeats the time"
              options={{ first: "Run the first time", second: "Run the second time", both: "Run both times" }}
            />
            {kind === "cron" && (
              <Choice at={`${at}/day_match`} label="Day of month and of week" options={DAY_MATCHES} />
            )}
          </Row>
        </More>
      )}
    </>
  );
}

function Exclusion({ at }: { at: string }) {
  const [kind, kindField] = useKind(at, EXCLUSIONS, "Exclude");
  return (
    <div class="field-row short-first">
      {kindField}
      {kind === "calendar" && <CalendarPicker at={`${at}/calendar`} label="Calendar" />}
      {kind === "dates" && <Words at={`${at}/dates`} label="Dates" placeholder="2027-12-25, …" required />}
      {kind === "cron" && <Text at={`${at}/cron`} label="Excluded times" mono required />}
      <ZonePicker at={`${at}/time_zone`} placeholder="same as the schedule" />
      {kind === "cron" && <Choice at={`${at}/day_match`} label="Day of month and of week" options={DAY_MATCHES} />}
    </div>
  );
}

export function Preview({ text, next, warnings, zone }: Api["Preview"] & { zone: string }) {
  return (
    <div class="preview" role="status">
      <strong>{text}</strong>
      {next.length > 0 && <NextTimes runs={next} zone={zone} />}
      {warnings.map(({ message }) => (
        <p key={message} class="late">
          <Icon name="warning" /> {message}
        </p>
      ))}
    </div>
  );
}

function SetTimes({ preview }: { preview: ComponentChildren }) {
  const hasDelay = useFixedDelay();
  return (
    <>
      <List at="/specs" unit="rule" least={1} isFull={hasDelay} create={firstSpec}>
        {(at) => <Spec at={at} />}
      </List>
      {preview}
      {!hasDelay && (
        <More title="Holidays and other exclusions">
          <List at="/exclude" unit="exclusion" create={() => ({ calendar: "" })}>
            {(at) => <Exclusion at={at} />}
          </List>
          <Choice
            at="/if_excluded"
            label="A run at an excluded time"
            options={{
              drop: "Does not run",
              next_day: "Moves to the next allowed day",
              previous_day: "Moves to the previous allowed day",
            }}
          />
        </More>
      )}
    </>
  );
}

function After() {
  const hasPeriod = useForm().get("/period") !== undefined;
  const switchTo = useSwitch(hasPeriod);
  return (
    <>
      <p class="muted">The schedule runs once per period, after all of these upstream schedules have succeeded.</p>
      <List at="/after" unit="schedule" least={1} create={() => ""}>
        {(at) => <SchedulePicker at={at} label="Runs after" required />}
      </List>
      <Choices
        label="Period"
        value={hasPeriod ? "own" : "day"}
        choices={choicesOf({ day: "Daily period", own: "Custom period" })}
        onChange={(to) =>
          switchTo(to === "own", { "/period": to === "own" ? { ...firstSpec(), cron: "0 0 * * mon" } : undefined })
        }
      />
      {hasPeriod && <Spec at="/period" />}
      <Choice
        at="/wait_for"
        label="If an upstream runs several times in a period"
        options={{ "": "Wait for its first success", last: "Wait for its last run" }}
      />
    </>
  );
}

/** The fields that belong to each mode, with their first values. */
const fieldsOf = (mode: Mode): Record<string, unknown> => ({
  "/specs": mode === "specs" ? [firstSpec()] : [],
  "/after": mode === "after" ? [""] : undefined,
  "/exclude": undefined,
  "/if_excluded": undefined,
  "/period": undefined,
  "/wait_for": undefined,
});

export function Times({ preview, isNew }: { preview: ComponentChildren; isNew: boolean }) {
  const { get } = useForm();
  const mode: Mode = get("/specs/0") ? "specs" : get("/after/0") === undefined ? "none" : "after";
  const switchTo = useSwitch(mode);
  return (
    <>
      <Choices label="When" value={mode} choices={choicesOf(MODES)} onChange={(to) => switchTo(to, fieldsOf(to))} />
      {mode === "specs" && <SetTimes preview={preview} />}
      {mode === "after" && <After />}
      {mode === "none" && <p class="muted">The schedule runs only when a user, a timer or a follow-up triggers it.</p>}
      <More title="Start, end and jitter">
        <Row>
          <Time at="/start_at" label="Not before" />
          <Time at="/end_at" label="Not after" />
        </Row>
        <Row>
          <Integer at="/max_firings" label="Finish after this many runs" placeholder="never" />
          <Choice
            at="/after_completion"
            label="When finished"
            options={{ keep: "Keep the schedule", delete: "Delete the schedule" }}
          />
          <Text at="/jitter" label="Jitter" placeholder="0s" hint="Maximum random delay, or auto" />
        </Row>
        {isNew && <Check at="/paused" label="Paused" />}
      </More>
    </>
  );
}
