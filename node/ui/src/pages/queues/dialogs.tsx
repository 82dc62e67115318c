/** Dialogs that pause a queue and change its limits and namespaces. */

import { useState } from "preact/hooks";
import { type Api, send } from "../../api/client";
import { words } from "../../format";
import { Field } from "../../ui/controls";
import { Confirm } from "../../ui/overlays";

interface QueueDialogProps {
  queue: Api["Queue"];
  onDone: (text: string) => Promise<unknown>;
  onClose: () => void;
}

export function PauseDialog({ queue: { name }, onDone, onClose }: QueueDialogProps) {
  const [note, setNote] = useState("");
  const pause = async () => {
    await send("POST", `/v1/queues/${name}/pause`, { body: { note } });
    await onDone(`Queue ${name} paused`);
  };
  return (
    <Confirm title={`Pause ${name}?`} confirm="Pause" action={pause} onClose={onClose}>
      <p>Workers get no more firings from this queue. Firings that have already started continue.</p>
      <Field label="Reason" hint="Shown beside the queue.">
        {(ids) => <input {...ids} value={note} onInput={(event) => setNote(event.currentTarget.value)} />}
      </Field>
    </Confirm>
  );
}

const PERIODS: [string, string][] = [
  ["1s", "second"],
  ["1m", "minute"],
  ["1h", "hour"],
];

export const periodText = (per: string) => PERIODS.find(([value]) => value === per)?.[1] ?? per;

export function LimitsDialog({ queue, onDone, onClose }: QueueDialogProps) {
  const { name, rate } = queue;
  const [most, setMost] = useState(String(queue.max_in_flight ?? ""));
  const [perKey, setPerKey] = useState(String(queue.max_in_flight_per_key));
  const [leases, setLeases] = useState(String(rate?.count ?? ""));
  const [per, setPer] = useState(rate?.per ?? "1s");
  const [burst, setBurst] = useState(String(queue.burst ?? ""));
  const [order, setOrder] = useState(queue.order ?? "default");
  const allowed = (queue.namespaces ?? []).join(", ");
  const [namespaces, setNamespaces] = useState(allowed);
  const save = async () => {
    const limits = { max_in_flight: Number(most) || null, max_in_flight_per_key: Number(perKey) || 1, rate: Number(leases) ? { count: Number(leases), per } : null };
    const body = { ...limits, burst: (limits.rate && Number(burst)) || null, order };
    // A request without namespaces keeps them.
    await send("PUT", `/v1/queues/${name}`, { body: namespaces === allowed ? body : { ...body, namespaces: words(namespaces) } });
    await onDone(`Limits of ${name} saved`);
  };
  // Keeps an unusual period, such as `90s`.
  const periods = new Map(PERIODS).set(per, periodText(per));
  return (
    <Confirm title={`Limits of ${name}`} confirm="Save" action={save} onClose={onClose}>
      <Field label="Namespaces" hint="Only their schedules may use this queue. Separate them with commas.">
        {(ids) => <input {...ids} value={namespaces} placeholder="All namespaces" spellcheck={false} onInput={(event) => setNamespaces(event.currentTarget.value)} />}
      </Field>
      <Field label="Concurrency limit" hint="The maximum number of running firings. Leave empty for no limit.">
        {(ids) => <input {...ids} type="number" min={1} value={most} placeholder="No limit" onInput={(event) => setMost(event.currentTarget.value)} />}
      </Field>
      <Field label="Limit per concurrency key" hint="Applies only to firings that share a concurrency key.">{(ids) => <input {...ids} type="number" min={1} value={perKey} onInput={(event) => setPerKey(event.currentTarget.value)} />}</Field>
      <div class="field-row">
        <Field label="Rate limit" hint="The maximum number of starts. Leave empty for no limit.">
          {(ids) => <input {...ids} type="number" min={1} max={1_000_000} value={leases} placeholder="No limit" onInput={(event) => setLeases(event.currentTarget.value)} />}
        </Field>
        <Field label="Per">
          {(ids) => (
            <select {...ids} value={per} onChange={(event) => setPer(event.currentTarget.value)}>
              {[...periods].map(([value, label]) => (
                <option key={value} value={value}>
                  {label}
                </option>
              ))}
            </select>
          )}
        </Field>
      </div>
      <Field label="Burst" hint="How many starts the rate allows at once. With 1, they are evenly spaced.">
        {(ids) => <input {...ids} type="number" min={1} max={1_000_000} value={burst} placeholder={leases} disabled={!Number(leases)} onInput={(event) => setBurst(event.currentTarget.value)} />}
      </Field>
      <Field label="Order" hint="Among firings of the same priority.">
        {(ids) => (
          <select {...ids} value={order} onChange={(event) => setOrder(event.currentTarget.value)}>
            <option value="default">Default</option>
            <option value="fifo">Oldest first (FIFO)</option>
            <option value="fair">Fair: round robin across namespaces and schedules</option>
          </select>
        )}
      </Field>
    </Confirm>
  );
}
