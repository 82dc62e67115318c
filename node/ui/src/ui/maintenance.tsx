/** Freezes and silences: their dialog, and the notice on the pages that they concern. */

import { type Api, send } from "../api/client";
import { Row, Text, Time } from "../form/fields";
import { FormDialog, ONLY_NEW, segment } from "../form/form";
import { Pairs } from "../form/pairs";
import { NamespacePicker } from "../form/pickers";
import { moment, zoneLabel } from "../format";
import { href } from "../router";
import { now, ownPrefix, user } from "../state";
import { Notice } from "./layout";
import { toast } from "./toasts";

type Window = Api["Maintenance"];

export const MAINTENANCE = {
  freeze: {
    title: "Freezes",
    path: "/v1/freezes",
    about: "A freeze holds schedules. Their scheduled times are skipped, and other firings wait for its end.",
    ending: "Firings that have waited can start.",
  },
  silence: {
    title: "Silences",
    path: "/v1/silences",
    about: "A silence mutes messages. The schedules run, and problems that remain at its end are reported.",
    ending: "The problems that remain are reported.",
  },
};
export type MaintenanceKind = keyof typeof MAINTENANCE;

const FIRST_LENGTH = 2 * 3_600_000;

/** `namespace shop with tier=1`, or `all schedules`. */
export function selectionOf({ namespace, labels }: Api["MaintenanceRequest"]): string {
  const pairs = Object.entries(labels ?? {}).map((pair) => pair.join("="));
  return `${namespace ? `namespace ${namespace}` : "all schedules"}${pairs.length > 0 ? ` with ${pairs.join(", ")}` : ""}`;
}

export function MaintenanceNotice({ kind, window }: { kind: MaintenanceKind; window: Window }) {
  const { name, note, until } = window;
  return (
    <Notice icon={kind === "freeze" ? "freeze" : "bell"} link={[href(["settings", "maintenance"]), "Maintenance"]}>
      <strong>
        {kind === "freeze" ? `Freeze ${name} holds` : `Silence ${name} mutes`} {selectionOf(window)} until{" "}
        {moment(until, now.peek())} {zoneLabel(until)}.
      </strong>{" "}
      {note}
    </Notice>
  );
}

interface MaintenanceDialogProps {
  kind: MaintenanceKind;
  /** The one to change. Without it, the dialog creates one. */
  item: Window | undefined;
  onSaved: () => Promise<unknown>;
  onClose: () => void;
}

export function MaintenanceDialog({ kind, item, onSaved, onClose }: MaintenanceDialogProps) {
  const { path, about } = MAINTENANCE[kind];
  const until = new Date(Math.ceil((now.peek() + FIRST_LENGTH) / 60_000) * 60_000).toISOString();
  const initial: Partial<Window> = item ?? { name: ownPrefix(), namespace: user.peek()?.namespaces[0], until };
  const save = async ({ name, ...body }: Partial<Window>) => {
    await send("PUT", `${path}/${segment(name)}`, { body, headers: item ? {} : ONLY_NEW });
    toast(`Saved ${kind} ${name}`);
    await onSaved();
  };
  return (
    <FormDialog
      title={item ? `Edit ${item.name}` : `New ${kind}`}
      initial={initial}
      confirm="Save"
      action={save}
      onClose={onClose}
    >
      <p class="muted">{about}</p>
      {!item && <Text at="/name" label="Name" />}
      <Text at="/note" label="Reason" />
      <NamespacePicker at="/namespace" label="Namespace" placeholder="All namespaces" />
      <Pairs at="/labels" label="Only schedules with these labels" unit="label" />
      <Row>
        <Time at="/from" label="From" hint="Empty for now." />
        <Time at="/until" label="Until" />
      </Row>
    </FormDialog>
  );
}
