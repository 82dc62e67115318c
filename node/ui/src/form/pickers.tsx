/** Fields for the name of something that exists. They offer the names, and accept any other. */

import { useState } from "preact/hooks";
import { type Api, get, type PageOf } from "../api/client";
import { nameOf } from "../api/names";
import { useDebounced, useLast, useLoad } from "../load";
import { isBound } from "../state";
import { Choice, type FieldProps, Name, type TextProps, Words } from "./fields";
import { useForm } from "./form";
import { parseZone } from "./input";

type Names = (text: string, signal: AbortSignal) => Promise<string[]>;

/** Loads the names when the field gets the focus, because a form has many such fields. */
function Picker({ names, ...props }: TextProps & { names: Names }) {
  const [isUsed, setUsed] = useState(false);
  const text = useDebounced(useForm().get<string>(props.at) ?? "", 150);
  const found = useLoad(`${isUsed} ${text}`, async (signal) => (isUsed ? names(text, signal) : []));
  return <Name {...props} suggestions={useLast(found.data) ?? []} onFocus={() => setUsed(true)} />;
}

export async function namesIn(path: string, signal?: AbortSignal): Promise<string[]> {
  return (await get<PageOf<{ name: string }>>(path, { limit: 1_000 }, signal)).items.map(({ name }) => name);
}

const schedules: Names = async (q, signal) =>
  (await get<Api["Page_Schedule"]>("/v1/schedules", { q, limit: 50 }, signal)).items.map(nameOf);

export const SchedulePicker = (props: TextProps) => (
  <Picker placeholder="namespace/name" {...props} names={schedules} />
);

/** Warns about a queue without workers. A user of some namespaces does not see all workers, and is warned after the save. */
export function QueuePicker({ hint, ...props }: TextProps) {
  const text = useForm().get<string>(props.at) ?? "";
  const queue = useDebounced(text, 500);
  const workers = useLoad(queue, async (signal) =>
    queue && !isBound() ? get<Api["Page_Worker"]>("/v1/workers", { queue, limit: 1 }, signal) : undefined,
  );
  const warning = queue === text && workers.data?.items.length === 0 && (
    <span class="late" role="status">
      No worker has asked for work from queue {queue}. Check the name, or start a worker.
    </span>
  );
  return <Picker {...props} hint={warning || hint} names={(_, signal) => namesIn("/v1/queues", signal)} />;
}

export const NamespacePicker = (props: TextProps) => (
  <Picker {...props} names={(_, signal) => namesIn("/v1/namespaces", signal)} />
);

/** Warns about namespaces that do not exist, because a mistyped one locks the real one out. */
export function NamespaceList({ at, hint }: Omit<FieldProps, "label">) {
  const typed = useDebounced(useForm().get<string[]>(at), 500);
  const { data: known } = useLoad("namespaces", (signal) => namesIn("/v1/namespaces", signal));
  const unknown = typed?.filter((name) => known?.includes(name) === false).join(", ");
  const warning = unknown && (
    <span class="late" role="status">
      There is no namespace {unknown} yet. Check the name.
    </span>
  );
  return <Words at={at} label="Namespaces" placeholder="All namespaces" hint={warning || hint} />;
}

export const ZonePicker = (props: Omit<TextProps, "label">) => (
  <Picker
    label="Time zone"
    parse={parseZone}
    {...props}
    names={async () => ["UTC", ...Intl.supportedValuesOf("timeZone")]}
  />
);

export function CalendarPicker(props: FieldProps) {
  const { data: names } = useLoad("calendars", (signal) => namesIn("/v1/calendars", signal));
  const options = { "": "Select a calendar", ...Object.fromEntries(names?.map((name) => [name, name]) ?? []) };
  return <Choice {...props} required options={options} hint={names?.length === 0 && "Create one in Settings."} />;
}
