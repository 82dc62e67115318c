/** The notification channels of namespaces and the cluster. */

import { type Api, ApiError, send } from "../../api/client";
import { Check } from "../../form/fields";
import { FormDialog, ifUnchanged, invalid, useForm } from "../../form/form";
import { NamespacePicker } from "../../form/pickers";
import { RecipientFields, TestMessage } from "../../form/recipients";
import { capitalize } from "../../format";
import { isBound, user } from "../../state";
import { occasionsOf, recipientsOf, tidyChannels } from "../../ui/recipients";
import { toast } from "../../ui/toasts";
import { type EditProps, Resources } from "./resources";

type Item = Api["Recipients"];

const pathOf = (namespace: string | null | undefined) =>
  namespace ? `/v1/recipients/${encodeURIComponent(namespace)}` : "/v1/recipients";
const isConfigured = ({ source }: Item) => source === "configuration";
const isOwn = ({ namespace }: Item) => Boolean(namespace) || !isBound();
const nameOf = (item: Item) => `${item.namespace ?? "the cluster"}${isConfigured(item) ? " (configuration)" : ""}`;

export function Recipients() {
  return (
    <Resources<Item>
      title="Notification channels"
      about="Alerts go to these channels unless a schedule has its own. The channels of a namespace replace those of the cluster."
      unit="the notification channels of"
      add="Add channels"
      path="/v1/recipients"
      needs="write"
      nameOf={nameOf}
      Dialog={Dialog}
      canChange={(item) => !isConfigured(item) && isOwn(item)}
      removal={({ namespace, etag }) => ({
        path: pathOf(namespace),
        etag,
        effect: "Channels in the configuration files of the nodes are not affected.",
      })}
      columns={[
        {
          title: "For",
          cell: (item) => (
            <>
              <strong>{item.namespace ?? "The cluster"}</strong>
              <small>{isConfigured(item) ? "In the configuration" : `Set by ${item.updated_by}`}</small>
            </>
          ),
        },
        {
          title: "Channels",
          class: "widest",
          cell: (item) => (
            <>
              {recipientsOf(item).join(", ") || "None"}
              <small>{capitalize(occasionsOf(item))}</small>
              {item.weekly_report && <small>With the weekly report</small>}
            </>
          ),
        },
        {
          title: "Test",
          class: "wide",
          cell: (item) => isOwn(item) && <TestMessage request={{ namespace: item.namespace }} />,
        },
      ]}
    />
  );
}

function Dialog({ item, loadStored, onSaved, onClose }: EditProps<Item>) {
  const save = async ({ namespace, etag, ...body }: Partial<Item>) => {
    await send("PUT", pathOf(namespace), { body: tidyChannels(body), headers: ifUnchanged(etag) }).catch((error) => {
      const isTaken = !item && error instanceof ApiError && error.code === "already_exists";
      throw isTaken ? invalid("/namespace", "it already has notification channels", "edit them instead") : error;
    });
    toast(`Saved the notification channels of ${namespace ?? "the cluster"}`);
    await onSaved();
  };
  return (
    <FormDialog<Partial<Item>>
      title={item ? `Notification channels of ${nameOf(item)}` : "Add notification channels"}
      initial={item ?? { namespace: user.peek()?.namespaces[0] }}
      confirm="Save"
      action={save}
      loadStored={loadStored}
      onClose={onClose}
    >
      {!item && (
        <NamespacePicker
          at="/namespace"
          label="Namespace"
          required={isBound()}
          placeholder={isBound() ? "" : "The whole cluster"}
        />
      )}
      <RecipientFields at="" />
      <Check at="/weekly_report" label="Send the weekly report on Mondays at 00:00 UTC (not to PagerDuty)" />
      <Test />
    </FormDialog>
  );
}

function Test() {
  const { namespace, source: _source, updated_by: _by, etag: _etag, ...notify } = useForm().value as Item;
  // The API tests unsaved recipients only for a namespace, and as those of a schedule, which has no weekly report.
  return (
    <TestMessage request={{ namespace: namespace ?? "default", notify: { ...notify, weekly_report: undefined } }} />
  );
}
