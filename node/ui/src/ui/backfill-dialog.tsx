/** Runs a past time range of a schedule. Shows the exact number of runs before it starts them. */

import { useState } from "preact/hooks";
import { type Api, get, send } from "../api/client";
import { fromInput, plural, toInput, zoneLabel } from "../format";
import { useDebounced, useLoad } from "../load";
import { href } from "../router";
import { now } from "../state";
import { Button, Field } from "./controls";
import { Dialog } from "./overlays";
import { toast } from "./toasts";

interface BackfillDialogProps {
  /** `namespace/name`. Without it, the user selects one. */
  schedule?: string;
  onClose: () => void;
  onCreated?: () => unknown;
}

export function BackfillDialog({ schedule: given, onClose, onCreated }: BackfillDialogProps) {
  const [schedule, setSchedule] = useState(given ?? "");
  const [from, setFrom] = useState(() => toInput(now.peek() - 86_400_000));
  const [until, setUntil] = useState(() => toInput(now.peek()));
  const [refire, setRefire] = useState(false);
  const [limit, setLimit] = useState("10");

  const start = fromInput(from);
  const end = fromInput(until);
  const isComplete = schedule !== "" && start !== null && end !== null;
  // The start of the API is exclusive, and that of the form inclusive.
  const body = isComplete && { schedule, after: new Date(start - 1).toISOString(), until: new Date(end).toISOString(), refire, max_in_flight: Number(limit) };
  const key = useDebounced(JSON.stringify(body));
  const count = useLoad(key, async (signal) => {
    const order = JSON.parse(key);
    return order && (await send<Api["BackfillDryRun"]>("POST", "/v1/backfills", { body: { ...order, dry_run: true }, signal }));
  });
  const search = useDebounced(schedule);
  const found = useLoad(search, async (signal) => (given ? [] : (await get<Api["Page_Schedule"]>("/v1/schedules", { q: search, limit: 20 }, signal)).items));

  const isCurrent = key === JSON.stringify(body);
  const runs = isCurrent && count.data ? count.data.would_fire : 0;
  const create = async () => {
    const { id } = await send<Api["Backfill"]>("POST", "/v1/backfills", { body });
    toast(`Backfill ${id} of ${schedule} started: ${plural(runs, "firing")}`, "info", given && href(["backfills"], { schedule }));
    onClose();
    await onCreated?.();
  };
  return (
    <Dialog title={given ? `Backfill ${given}` : "New backfill"} onClose={onClose}>
      <form onSubmit={(event) => event.preventDefault()}>
        {!given && (
          <Field label="Schedule">
            {(ids) => (
              <>
                <input {...ids} value={schedule} list="backfill-schedules" placeholder="namespace/name" autocomplete="off" spellcheck={false} onInput={(event) => setSchedule(event.currentTarget.value.trim())} />
                <datalist id="backfill-schedules">
                  {found.data?.map(({ namespace, name }) => <option key={`${namespace}/${name}`} value={`${namespace}/${name}`} />)}
                </datalist>
              </>
            )}
          </Field>
        )}
        <div class="field-row">
          <Field label={`From (${zoneLabel(start ?? undefined)})`}>{(ids) => <input {...ids} type="datetime-local" value={from} onInput={(event) => setFrom(event.currentTarget.value)} />}</Field>
          <Field label={`Until (${zoneLabel(end ?? undefined)})`}>{(ids) => <input {...ids} type="datetime-local" value={until} onInput={(event) => setUntil(event.currentTarget.value)} />}</Field>
        </div>
        <Field label="Concurrency" hint="The maximum number of active runs of this backfill.">
          {(ids) => <input {...ids} type="number" min={1} max={10_000} value={limit} onInput={(event) => setLimit(event.currentTarget.value)} />}
        </Field>
        <label class="check">
          <input type="checkbox" checked={refire} onChange={(event) => setRefire(event.currentTarget.checked)} />
          Also repeat scheduled times that have already run
        </label>
        <p class={`backfill-count ${isCurrent && count.error ? "failed" : ""}`} role="status">
          {!isComplete ? "Select a schedule and a time range." : !isCurrent || !(count.data || count.error) ? "Counting …" : count.error ? count.error.message : summary(count.data!)}
        </p>
        <footer>
          <Button onClick={onClose}>Cancel</Button>
          <Button kind="primary" type="submit" needs="operate" disabled={runs === 0} action={create}>
            {runs > 0 ? `Start ${plural(runs, "run")}` : "Start"}
          </Button>
        </footer>
      </form>
    </Dialog>
  );
}

function summary({ instants, would_fire: runs, already_fired: done }: Api["BackfillDryRun"]): string {
  if (instants === 0) return "The schedule has no scheduled times in this range.";
  const left = done > 0 ? ` ${plural(done, "scheduled time has", "scheduled times have")} already run.` : "";
  return `${plural(runs, "firing")} for ${plural(instants, "scheduled time")}.${left}`;
}
