/** Freezes and silences. */

import type { Api } from "../../api/client";
import { capitalize, moment, zoneLabel } from "../../format";
import { now, owns } from "../../state";
import { MAINTENANCE, MaintenanceDialog, type MaintenanceKind, selectionOf } from "../../ui/maintenance";
import { type Status, StatusText } from "../../ui/status";
import type { Column } from "../../ui/table";
import { type EditProps, Resources } from "./resources";

type Window = Api["Maintenance"];

const STATES: Record<string, Status> = { active: "running", planned: "waiting", ended: "planned" };
const time = (at: string | null | undefined) => at && `${moment(at, now.peek())} ${zoneLabel(at)}`;

const COLUMNS: Column<Window>[] = [
  {
    title: "Name",
    class: "wide",
    cell: ({ name, note }) => (
      <>
        <strong>{name}</strong>
        <small>{note}</small>
      </>
    ),
  },
  {
    title: "State",
    cell: ({ state }) => <StatusText status={STATES[state] ?? "waiting"}>{capitalize(state)}</StatusText>,
  },
  { title: "Applies to", cell: (window) => capitalize(selectionOf(window)) },
  { title: "From", cell: ({ from }) => time(from) },
  {
    title: "Until",
    cell: ({ until, catch_up: catchUp, run_once: runOnce }) => (
      <>
        {time(until)}
        {catchUp && <small>{runOnce ? "then each runs once" : "then catch-up"}</small>}
      </>
    ),
  },
  { title: "By", cell: ({ updated_by: by }) => by },
];

const DIALOGS = {
  freeze: (props: EditProps<Window>) => <MaintenanceDialog kind="freeze" {...props} />,
  silence: (props: EditProps<Window>) => <MaintenanceDialog kind="silence" {...props} />,
};

function Windows({ kind }: { kind: MaintenanceKind }) {
  const { title, path, about, ending } = MAINTENANCE[kind];
  return (
    <Resources<Window>
      title={title}
      about={about}
      unit={kind}
      path={path}
      needs="operate"
      nameOf={({ name }) => name}
      Dialog={DIALOGS[kind]}
      canChange={({ name }) => owns(name)}
      removal={({ name, state, etag }) => ({
        path: `${path}/${name}`,
        etag,
        effect: state === "active" ? `It ends immediately. ${ending}` : "The audit log keeps its history.",
      })}
      columns={COLUMNS}
    />
  );
}

export function Maintenance() {
  return (
    <>
      <Windows kind="freeze" />
      <Windows kind="silence" />
    </>
  );
}
