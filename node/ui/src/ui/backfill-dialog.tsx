/** Runs a past time range of a schedule. Shows the exact number of runs before it starts them. */

import { type Api, send } from "../api/client";
import { Check, Integer, Row, Time } from "../form/fields";
import { Form, sentence, useFormState } from "../form/form";
import { SchedulePicker } from "../form/pickers";
import { plural } from "../format";
import { useDebounced, useLoad } from "../load";
import { WithTimes } from "../pages/schedule/explain";
import { href } from "../router";
import { now } from "../state";
import { Button } from "./controls";
import { Dialog } from "./overlays";
import { toast } from "./toasts";

interface BackfillDialogProps {
  /** `namespace/name`. Without it, the user selects one. */
  schedule?: string;
  onClose: () => void;
  onCreated?: () => unknown;
}

export function BackfillDialog({ schedule: given, onClose, onCreated }: BackfillDialogProps) {
  const minute = Math.floor(now.peek() / 60_000) * 60_000;
  const form = useFormState({ schedule: given, from: new Date(minute - 86_400_000).toISOString(), until: new Date(minute).toISOString(), max_in_flight: 10 });
  const { from, ...rest } = form.value;
  const { schedule } = rest;
  // The start of the API is exclusive, and that of the form inclusive.
  const body = form.flaws.length === 0 && schedule && from ? { ...rest, after: new Date(Date.parse(from) - 1).toISOString() } : null;
  const key = useDebounced(JSON.stringify(body));
  const count = useLoad(key, async (signal) => {
    const order = JSON.parse(key);
    return order && (await send<Api["BackfillDryRun"]>("POST", "/v1/backfills", { body: { ...order, dry_run: true }, signal }));
  });

  const isCurrent = key === JSON.stringify(body);
  const runs = isCurrent && count.data ? count.data.would_fire : 0;
  const create = async () => {
    const { id } = await send<Api["Backfill"]>("POST", "/v1/backfills", { body });
    toast(`Backfill ${id} of ${schedule} started: ${plural(runs, "firing")}`, "info", given && href(["backfills"], { schedule }));
    onClose();
    await onCreated?.();
  };
  const error = isCurrent && count.error && (count.error.errors.map(sentence).join(" ") || count.error.message);
  const footer = (
    <>
      <Button onClick={onClose}>Cancel</Button>
      <Button kind="primary" type="submit" needs="operate" disabled={body !== null && runs === 0} action={() => form.submit(create)}>
        {runs > 0 ? `Start ${plural(runs, "run")}` : "Start"}
      </Button>
    </>
  );
  return (
    <Dialog title={given ? `Backfill ${given}` : "New backfill"} onClose={onClose}>
      <Form state={form} footer={footer}>
        {!given && <SchedulePicker at="/schedule" label="Schedule" required />}
        <Row>
          <Time at="/from" label="From" required />
          <Time at="/until" label="Until" required />
        </Row>
        <Integer at="/max_in_flight" label="Concurrency" required hint="The maximum number of active runs of this backfill." />
        <Check at="/refire" label="Also repeat scheduled times that have already run" />
        <p class={`notice ${error ? "failed" : ""}`} role="status">
          {!body ? "Select a schedule and a time range." : error ? <span><WithTimes text={error} /></span> : isCurrent && count.data ? summary(count.data) : "Counting …"}
        </p>
      </Form>
    </Dialog>
  );
}

function summary({ instants, would_fire: runs, already_fired: done }: Api["BackfillDryRun"]): string {
  if (instants === 0) return "The schedule has no scheduled times in this range.";
  const left = done > 0 ? ` ${plural(done, "scheduled time has", "scheduled times have")} already run.` : "";
  return `${plural(runs, "firing")} for ${plural(instants, "scheduled time")}.${left}`;
}
