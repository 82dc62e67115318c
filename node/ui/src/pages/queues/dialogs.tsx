/** Dialogs that pause a queue and change its limits and namespaces. */

import { type Api, requestWithHeaders, send } from "../../api/client";
import { Choice, Integer, Row, Text } from "../../form/fields";
import { EditDialog, FormDialog, ifUnchanged, useForm } from "../../form/form";
import { NamespaceList } from "../../form/pickers";

interface QueueDialogProps {
  queue: Api["Queue"];
  onDone: (text: string) => Promise<unknown>;
  onClose: () => void;
}

export function PauseDialog({ queue: { name }, onDone, onClose }: QueueDialogProps) {
  const pause = async (body: object) => {
    await send("POST", `/v1/queues/${name}/pause`, { body });
    await onDone(`Queue ${name} paused`);
  };
  return (
    <FormDialog title={`Pause ${name}?`} initial={{}} confirm="Pause" action={pause} onClose={onClose}>
      <p>Workers get no more firings from this queue. Firings that have already started continue.</p>
      <Text at="/note" label="Reason" hint="Shown beside the queue." />
    </FormDialog>
  );
}

const PERIODS: Record<string, string> = { "1s": "second", "1m": "minute", "1h": "hour" };

export const periodText = (per: string) => PERIODS[per] ?? per;

const ORDERS = {
  default: "Default",
  fifo: "Oldest first (FIFO)",
  fair: "Fair: round robin across namespaces and schedules",
};

async function loadLimits(name: string) {
  const [queue, headers] = await requestWithHeaders<Api["Queue"]>("GET", `/v1/queues/${name}`);
  const { namespaces, max_in_flight, max_in_flight_per_key, rate, burst, order = "default" } = queue;
  const etag = headers.get("ETag");
  return { namespaces, max_in_flight, max_in_flight_per_key, rate: { per: "1s", ...rate }, burst, order, etag };
}
type Limits = Awaited<ReturnType<typeof loadLimits>>;

export function LimitsDialog({ queue: { name }, onDone, onClose }: QueueDialogProps) {
  const save = async ({ rate, burst, namespaces = [], etag, ...rest }: Limits) => {
    const body = { ...rest, namespaces, ...(rate.count !== undefined && { rate, burst }) };
    await send("PUT", `/v1/queues/${name}`, { body, headers: ifUnchanged(etag) });
    await onDone(`Limits of ${name} saved`);
  };
  return (
    <EditDialog title={`Limits of ${name}`} load={() => loadLimits(name)} confirm="Save" action={save} onClose={onClose}>
      <NamespaceList at="/namespaces" hint="Only their schedules may use this queue. Separate them with commas." />
      <Integer at="/max_in_flight" label="Concurrency limit" placeholder="No limit" hint="The maximum number of running firings. Leave empty for no limit." />
      <Integer at="/max_in_flight_per_key" label="Limit per concurrency key" placeholder="1" hint="Applies only to firings that share a concurrency key." />
      <Rate />
      <Choice at="/order" label="Order" options={ORDERS} hint="Among firings of the same priority." />
    </EditDialog>
  );
}

function Rate() {
  const hasRate = useForm().get("/rate/count") !== undefined;
  return (
    <>
      <Row>
        <Integer at="/rate/count" label="Rate limit" placeholder="No limit" hint="The maximum number of starts in any period. Leave empty for no limit." />
        {hasRate && <Text at="/rate/per" label="Per" required hint="Such as 1s, 2s, 1m or 1h" />}
      </Row>
      {hasRate && <Integer at="/burst" label="Burst" placeholder="None" hint="How many can start at once after an idle period, on top of the rate. With 1, starts are evenly spaced." />}
    </>
  );
}
