/** The fields for retries, overlaps, missed times and follow-ups. */

import type { Api } from "../api/client";
import { Check, Choice, Integer, Items, More, Row, Select, Text, toInteger } from "../form/fields";
import { useError, useForm } from "../form/form";
import { SchedulePicker } from "../form/pickers";
import { words } from "../format";
import { Field } from "../ui/controls";
import { actionsOf, kindOf, type TargetKind } from "../ui/targets";
import { EMPTY_TARGETS, TARGET_FIELDS } from "./targets";

const OVERLAPS = {
  allow: "Run both",
  skip: "Skip the new one",
  queue_one: "Let one wait",
  queue_all: "Let all wait, in order",
  replace: "Ask the old one to stop, then start",
  terminate: "Cancel the old one",
};
const CATCH_UP = {
  default: "Run those of the last minute",
  all: "Run all",
  latest: "Run the newest",
  none: "Skip them",
};
const DEFAULT_WINDOW = "1m";
const DELIVERIES = { at_least_once: "At least once", at_most_once: "At most once" };
const ACTIONS = {
  schedule: "Run a schedule",
  webhook: "Call a webhook",
  command: "Run a command",
  queue: "Fill a queue",
};

/** Responses have the key of a queue target inside the target. */
export const keyPointer = (kind: TargetKind): string =>
  kind === "queue" ? "/target/queue/concurrency_key" : "/concurrency_key";

export function Policies() {
  const { get } = useForm();
  const kind = kindOf(get("/target"));
  return (
    <>
      <Row>
        <Integer at="/retry/max_attempts" label="Attempts" placeholder="5" hint="Including the first one" />
        {kind === "command" && (
          <Text
            at="/retry_on"
            label="Retry after exit codes"
            // The default of the API depends on whether the schedule has a rule for retries.
            placeholder={get("/retry") ? "any" : "75"}
            hint="any, or a list such as 1, 75"
            parse={(text) => (/^\s*\d/.test(text) ? words(text).map(toInteger) : text)}
          />
        )}
        <Choice at="/overlap" label="If a firing is still active" options={OVERLAPS} />
      </Row>
      <More title="Waits between attempts, deadline and pause">
        <Row>
          <Text at="/retry/initial" label="First wait, at most" placeholder="1s" />
          <Integer at="/retry/factor" label="Growth of the wait" placeholder="2" />
          <Text at="/retry/max" label="Longest wait" placeholder="1m" />
        </Row>
        <Check at="/retry/until_next" label="Stop retrying at the next scheduled time" />
        <Row>
          <Text at="/deadline" label="Deadline of a firing" hint="Such as 15m, or unlimited" />
          <Choice at="/delivery" label="Delivery" options={DELIVERIES} />
          <Integer at="/pause_after_failures" label="Pause after failures in a row" placeholder="never" />
        </Row>
      </More>
      <More title="Missed times and concurrency">
        <Row>
          <MissedTimes />
          <Text
            at="/catch_up/window"
            label="Catch-up window"
            placeholder={DEFAULT_WINDOW}
            hint="Such as 6h, or unlimited"
          />
        </Row>
        <Check at="/catch_up/in_queue" label="Also for firings that wait for a worker" />
        <Row>
          <Text at={keyPointer(kind)} label="Concurrency key" hint="Schedules with one key share the overlap policy." />
          <Integer at="/queue_limit" label="Most firings that wait" />
        </Row>
      </More>
      <More title="Follow-up jobs">
        <FollowUps at="/on_success" unit="follow-up of a success" />
        <FollowUps at="/on_failure" unit="follow-up of a failure" />
      </More>
    </>
  );
}

/** A choice sets the window too, as `--catch-up` does on the command line. */
function MissedTimes() {
  const { get, set } = useForm();
  const at = "/catch_up/mode";
  const [mode, window] = [get<string>(at) ?? "all", get<string>("/catch_up/window") ?? DEFAULT_WINDOW];
  const value = mode === "all" && window === DEFAULT_WINDOW ? "default" : mode;
  const change = (to: string) => {
    set(at, to === "default" ? "all" : to);
    set("/catch_up/window", to === "all" || to === "latest" ? "unlimited" : DEFAULT_WINDOW);
  };
  return (
    <Field label="Missed times" error={useError(at)}>
      {(ids) => <Select {...ids} data-pointer={at} value={value} options={CATCH_UP} onChange={change} />}
    </Field>
  );
}

function FollowUps({ at, unit }: { at: string; unit: string }) {
  const { get, set } = useForm();
  const stored = get<Api["Action"]>(at);
  const store = (all: Api["Action"][]) => set(at, all.length > 1 ? { all } : all[0]);
  return (
    <Items items={actionsOf(stored)} unit={unit} create={() => ({ schedule: "" })} onChange={store}>
      {(place) => (
        <FollowUp
          at={stored?.all ? `${at}/all/${place}` : at}
          label={at === "/on_success" ? "After a success" : "After a failure"}
        />
      )}
    </Items>
  );
}

function FollowUp({ at, label }: { at: string; label: string }) {
  const { get, set } = useForm();
  const kind = get(`${at}/schedule`) === undefined ? kindOf(get(at)) : "schedule";
  const Fields = kind === "schedule" ? undefined : TARGET_FIELDS[kind];
  const change = (to: string) => set(at, { [to]: EMPTY_TARGETS[to as TargetKind] ?? "" });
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
