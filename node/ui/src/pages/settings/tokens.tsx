/** The tokens of users and programs. The value of a token is shown only once. */

import { useCallback, useState } from "preact/hooks";
import { type Api, send } from "../../api/client";
import { Checks, Choice, Name, Row, Words } from "../../form/fields";
import { FormDialog, invalid, useForm } from "../../form/form";
import { NamespaceList } from "../../form/pickers";
import { KEEP } from "../../form/secret";
import { href } from "../../router";
import { CopyButton } from "../../ui/controls";
import { Ago, Done } from "../../ui/layout";
import { Dialog } from "../../ui/overlays";
import { WorkerCommand } from "../../ui/worker-command";
import { type EditProps, Resources } from "./resources";
import { Rotated } from "./secrets";

type Token = Api["Token"];

export function Tokens() {
  const [shown, setShown] = useState<Token>();
  const Dialog = useCallback((props: EditProps<Token>) => <TokenDialog {...props} onCreated={setShown} />, []);
  return (
    <>
      <Resources<Token>
        title="Tokens"
        about="Create a separate token for each user, worker and application. The audit log shows its name with each change."
        unit="token"
        path="/v1/tokens"
        needs="admin"
        nameOf={({ name }) => name}
        edit="Rotate"
        Dialog={Dialog}
        removal={({ name }) => ({
          path: `/v1/tokens/${name}`,
          effect: "All nodes will reject requests with this token.",
        })}
        columns={[
          {
            title: "Token",
            cell: ({ name }) => (
              <a href={href(["audit"], { user: name })} title="Changes with this token">
                <strong>{name}</strong>
              </a>
            ),
          },
          { title: "Scopes", cell: ({ scopes }) => scopes.join(", ") },
          { title: "Namespaces", cell: ({ namespaces }) => namespaces.join(", ") || "All" },
          { title: "Created", cell: ({ created_at: at, created_by: by }) => <Done at={at} by={by} /> },
          { title: "Rotated", cell: (token) => <Rotated of={token} /> },
          { title: "Expires", cell: ({ expires_at: at }) => (at ? <Ago at={at} /> : "Never") },
        ]}
      />
      {shown && <TokenValue of={shown} onClose={() => setShown(undefined)} />}
    </>
  );
}

/** Shows the value of a new or rotated token. The token of a worker comes with the command that uses it. */
export function TokenValue({ of: { name, token, scopes }, onClose }: { of: Token; onClose: () => void }) {
  const queues = scopes.flatMap((scope) => /^worker:(.+)/.exec(scope)?.[1] ?? []);
  return (
    <Dialog title={`Token ${name}`} onClose={onClose}>
      <p>Copy the value now. It is not shown again.</p>
      <div class="one-time">
        <code>{token}</code>
        <CopyButton text={token ?? ""} />
      </div>
      {(queues.length > 0 || scopes.includes("worker")) && <WorkerCommand queues={queues} needsToken />}
    </Dialog>
  );
}

const SCOPES = {
  read: "read: see everything",
  operate: "operate: also pause and run",
  write: "write: also create and delete",
  admin: "admin: also tokens and nodes",
  worker: "worker: run the jobs of queues",
  metrics: "metrics: read the metrics",
  backup: "backup: take backups",
};
const EXPIRY = { "": "Never", "30d": "In 30 days", "90d": "In 90 days", "365d": "In a year" };

function TokenDialog({ item, onCreated, onSaved, onClose }: EditProps<Token> & Pick<NewTokenProps, "onCreated">) {
  const show = (token: Token) => {
    onCreated(token);
    return onSaved();
  };
  if (!item) return <NewTokenDialog onCreated={show} onClose={onClose} />;
  return (
    <FormDialog
      title={`Rotate ${item.name}`}
      initial={{ keep_previous: "1h" }}
      confirm="Rotate"
      action={async (body) => show(await send<Token>("POST", `/v1/tokens/${item.name}/rotate`, { body }))}
      onClose={onClose}
    >
      <p>The token gets a new value. Its name, scopes and expiry stay the same.</p>
      <Choice at="/keep_previous" label="Previous value" options={KEEP} />
    </FormDialog>
  );
}

interface Draft {
  name?: string;
  scopes: string[];
  queues?: string[];
  namespaces?: string[];
  expires_in?: string;
}

interface NewTokenProps {
  /** Fills in the form for a worker of this queue. */
  queue?: string;
  onCreated: (token: Token) => unknown;
  onClose: () => void;
}

export function NewTokenDialog({ queue, onCreated, onClose }: NewTokenProps) {
  // No scope is preselected, so that a token gets only what the user has chosen. A worker would stop at an expiry.
  const initial: Draft = queue
    ? { name: `${queue}-worker`, scopes: ["worker"], queues: [queue] }
    : { scopes: [], expires_in: "90d" };
  const create = async ({ scopes, queues = [], namespaces = [], ...rest }: Draft) => {
    if (scopes.length === 0) throw invalid("/scopes", "select at least one scope");
    const wide = scopes.find((scope) => scope === "admin" || scope === "backup");
    if (wide && namespaces.length > 0)
      throw invalid("/namespaces", `the scope ${wide} is for the whole cluster`, "remove the namespaces or that scope");
    const body = {
      ...rest,
      scopes: scopes.flatMap((scope) =>
        scope === "worker" && queues.length > 0 ? queues.map((name) => `worker:${name}`) : [scope],
      ),
      namespaces,
    };
    await onCreated(await send<Token>("POST", "/v1/tokens", { body }));
  };
  return (
    <FormDialog title="New token" initial={initial} confirm="Create" action={create} onClose={onClose}>
      <TokenFields />
    </FormDialog>
  );
}

function TokenFields() {
  const scopes = useForm().get<string[]>("/scopes") ?? [];
  return (
    <>
      <Name at="/name" label="Name" required hint="The user, worker or application that gets the token." />
      <Checks at="/scopes" label="Scopes" options={SCOPES} />
      {scopes.includes("worker") && <Words at="/queues" label="Queues" placeholder="All queues" />}
      <Row>
        <NamespaceList at="/namespaces" />
        <Choice at="/expires_in" label="Expires" options={EXPIRY} />
      </Row>
    </>
  );
}
