/** The fields for retries, overlaps, missed runs and follow-ups. The node fills in each policy that is left out. */

import type { Api } from "../api/client";
import { Choice, Integer, Items, Row, Select, Text, YesOrNo } from "../form/fields";
import { useForm, useSwitch } from "../form/form";
import { parseIntegers } from "../form/input";
import { SchedulePicker } from "../form/pickers";
import { Button, Field } from "../ui/controls";
import { actionsOf, kindOf, type TargetKind } from "../ui/targets";
import { EMPTY_TARGETS, TARGET_FIELDS } from "./targets";

const DEFAULT = "Default";
const OVERLAPS = {
  "": DEFAULT,
  auto: "Runs wait, timers start",
  allow: "Run both",
  skip: "Skip the new run",
  queue_one: "Queue one run",
  queue_all: "Queue all runs, in order",
  replace: "Stop the previous run, then start",
  terminate: "Cancel the previous run",
};
const CATCH_UP = { "": DEFAULT, latest: "Run only the latest", all: "Run all", none: "Skip them" };
const DELIVERIES = { "": DEFAULT, at_least_once: "At least once", at_most_once: "At most once" };
const ACTIONS = {
  schedule: "Run a schedule",
  webhook: "Call a webhook",
  command: "Run a command",
  queue: "Send to a queue",
};

/** Responses have the key of a queue target inside the target. */
export const keyPointer = (kind: TargetKind): string =>
  kind === "queue" ? "/target/queue/concurrency_key" : "/concurrency_key";

/** A fixed delay is the only rule of its schedule, and has no scheduled times to exclude or catch up. */
export const useFixedDelay = () => useForm().get("/specs/0/fixed_delay") !== undefined;

export function Retries() {
  const { get, set } = useForm();
  const hasTimes = !useFixedDelay();
  const reset = () => {
    for (const at of ["/retry", "/retry_on", "/delivery"]) set(at, undefined);
  };
  return (
    <>
      <p class="muted">
        By default, webhooks and functions are retried with exponential backoff for about an hour, or until the next
        run. A command is retried only if it exits with code 75.
      </p>
      <Row>
        <Integer
          at="/retry/max_attempts"
          label="Maximum attempts"
          placeholder={DEFAULT}
          hint="Including the first attempt"
        />
        {kindOf(get("/target")) === "command" && (
          <Text
            at="/retry_on"
            label="Retry on exit codes"
            placeholder={DEFAULT}
            hint="any, or a list such as 1, 75. By default any, if you set retries."
            parse={(text) => (/^\s*\d/.test(text) ? parseIntegers(text) : text)}
          />
        )}
      </Row>
      <Row>
        <Text at="/retry/initial" label="Initial backoff" placeholder={DEFAULT} hint="Such as 5s" />
        <Integer at="/retry/factor" label="Backoff factor" placeholder={DEFAULT} hint="1 keeps the backoff constant." />
        <Text at="/retry/max" label="Maximum backoff" placeholder={DEFAULT} hint="Such as 2m" />
      </Row>
      <Row>
        <YesOrNo at="/retry/jitter" label="Random delays" hint="By default, each is between zero and the backoff." />
        {hasTimes && (
          <YesOrNo
            at="/retry/until_next"
            label="Stop at the next run"
            hint="By default yes, unless every run is caught up or queued."
          />
        )}
        <Choice
          at="/delivery"
          label="Delivery guarantee"
          options={DELIVERIES}
          hint="By default, only a command without retries starts at most once."
        />
      </Row>
      <Button kind="quiet" class="add" onClick={reset}>
        Reset retries and delivery to Default
      </Button>
      <Row>
        <Text at="/deadline" label="Deadline for all attempts" hint="Such as 15m, or unlimited" />
        <Integer at="/pause_after_failures" label="Pause after failures in a row" placeholder="never" />
      </Row>
    </>
  );
}

export function Concurrency() {
  const kind = kindOf(useForm().get("/target"));
  const hasTimes = !useFixedDelay();
  return (
    <>
      <Row>
        <Choice
          at="/overlap"
          label="If the previous run is still active"
          options={OVERLAPS}
          hint="By default, the next run waits, except for pings and jobs on every worker."
        />
        <Integer at="/queue_limit" label="Maximum queued runs" placeholder={DEFAULT} />
      </Row>
      <Text
        at={keyPointer(kind)}
        label="Concurrency key"
        hint="The overlap policy applies across all schedules with the same key."
      />
      {hasTimes && (
        <Row>
          <MissedRuns />
          <Text
            at="/catch_up/window"
            label="Catch-up window"
            placeholder={DEFAULT}
            hint="How late a missed run can start, such as 6h. By default, unlimited."
          />
          <YesOrNo
            at="/catch_up/in_queue"
            label="Apply to waiting runs too"
            hint="By default, the rule also skips runs that wait for a worker or for the previous run."
          />
        </Row>
      )}
    </>
  );
}

/** "Default" resets the whole rule, because the default mode depends on the window. */
function MissedRuns() {
  const { set } = useForm();
  const at = "/catch_up/mode";
  const change = (to: string) => (to ? set(at, to) : set("/catch_up", undefined));
  const hint = "By default, the latest missed run starts once. If you set a window, all runs within it start.";
  return <Choice at={at} label="Missed runs (catch-up)" hint={hint} options={CATCH_UP} onChange={change} />;
}

export function FollowUps({ at, unit }: { at: string; unit: string }) {
  const { get, set } = useForm();
  const stored = get<Api["Action"]>(at);
  const store = (all: Api["Action"][]) => set(at, all.length > 1 ? { all } : all[0]);
  return (
    <Items items={actionsOf(stored)} unit={unit} create={() => ({ schedule: "" })} onChange={store}>
      {(place) => (
        <FollowUp
          at={stored?.all ? `${at}/all/${place}` : at}
          label={at === "/on_success" ? "On success" : "On failure"}
        />
      )}
    </Items>
  );
}

function FollowUp({ at, label }: { at: string; label: string }) {
  const { get } = useForm();
  const kind = get(`${at}/schedule`) === undefined ? kindOf(get(at)) : "schedule";
  const Fields = kind === "schedule" ? undefined : TARGET_FIELDS[kind];
  const switchTo = useSwitch<string>(kind);
  const change = (to: string) => switchTo(to, { [at]: { [to]: EMPTY_TARGETS[to as TargetKind] ?? "" } });
  return (
    <>
      <Row>
        <Field label={label}>{(ids) => <Select {...ids} value={kind} options={ACTIONS} onChange={change} />}</Field>
        {!Fields && <SchedulePicker at={`${at}/schedule`} label="Schedule" required />}
      </Row>
      {Fields && <Fields at={`${at}/${kind}`} />}
    </>
  );
}
