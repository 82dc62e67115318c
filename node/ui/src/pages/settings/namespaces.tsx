/** The namespaces, with what they use of their quotas. */

import { useState } from "preact/hooks";
import { type Api, getPages, send } from "../../api/client";
import { Integer } from "../../form/fields";
import { FormDialog, ifUnchanged } from "../../form/form";
import { count } from "../../format";
import { useLoad } from "../../load";
import { href } from "../../router";
import { Button } from "../../ui/controls";
import { Card, Empty, Show } from "../../ui/layout";
import { MaintenanceDialog } from "../../ui/maintenance";
import { type Column, Table } from "../../ui/table";
import { toast } from "../../ui/toasts";

type Namespace = Api["Namespace"];

const LIMITS = [
  ["schedules", "Schedules", "At the quota, new schedules are rejected."],
  ["timers", "Pending timers", "At the quota, new timers are rejected."],
  [
    "firings",
    "Active firings",
    "Waiting or running. At the quota, scheduled runs are skipped and triggers are rejected.",
  ],
] as const;

const USAGE: Column<Namespace>[] = LIMITS.map(([field, title]) => ({
  title,
  class: "number",
  cell: ({ [field]: used, limits: { [field]: most } }) =>
    most == null ? count(used) : <span class={used >= most ? "failed" : ""}>{`${count(used)} of ${count(most)}`}</span>,
}));

type Draft = Namespace["limits"] & { etag?: string | null };

const load = (signal?: AbortSignal) => getPages<Namespace>("/v1/namespaces", {}, signal, 10);
/** A namespace that is not listed has no limits. */
const draftOf = (namespace: Namespace | undefined): Draft => ({ ...namespace?.limits, etag: namespace?.etag });

export function Namespaces() {
  const list = useLoad("namespaces", load, 10_000);
  const [edited, setEdited] = useState<Namespace>();
  const [frozen, setFrozen] = useState<string>();
  const save = async ({ etag, ...body }: Draft) => {
    await send("PUT", `/v1/namespaces/${edited?.name}/limits`, { body, headers: ifUnchanged(etag) });
    toast(`Saved the quotas of ${edited?.name}`);
    await list.reload();
  };
  const link = ({ name }: Namespace) => (
    <a href={href(["schedules"], { namespace: name })}>
      <strong>{name}</strong>
    </a>
  );
  const edit = (namespace: Namespace) => (
    <>
      <Button
        kind="quiet"
        icon="freeze"
        label={`Freeze ${namespace.name}`}
        needs="operate"
        onClick={() => setFrozen(namespace.name)}
      />
      <Button
        kind="quiet"
        icon="edit"
        label={`Quotas of ${namespace.name}`}
        needs="admin"
        onClick={() => setEdited(namespace)}
      />
    </>
  );
  return (
    <Card title="Namespaces">
      <p class="about">
        A namespace owns the secrets, calendars, queues, freezes and silences whose names begin with its name, such as
        shop.db. Quotas limit how much of the cluster it can use.
      </p>
      <Show of={list}>
        {({ items }) => (
          <Table
            label="Namespaces"
            items={items}
            keyOf={({ name }) => name}
            columns={[{ title: "Namespace", cell: link }, ...USAGE, { title: "", cell: edit }]}
          >
            <Empty title="No namespaces">A namespace appears with its first schedule.</Empty>
          </Table>
        )}
      </Show>
      {frozen && <MaintenanceDialog kind="freeze" namespace={frozen} onClose={() => setFrozen(undefined)} />}
      {edited && (
        <FormDialog
          title={`Quotas of ${edited.name}`}
          initial={draftOf(edited)}
          loadStored={async () => draftOf((await load()).items.find(({ name }) => name === edited.name))}
          confirm="Save"
          action={save}
          onClose={() => setEdited(undefined)}
        >
          {LIMITS.map(([field, label, hint]) => (
            <Integer key={field} at={`/${field}`} label={label} hint={hint} placeholder="No limit" />
          ))}
        </FormDialog>
      )}
    </Card>
  );
}
