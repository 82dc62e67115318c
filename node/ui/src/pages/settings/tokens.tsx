/** The tokens of users and programs. The value of a token is shown only once. */

import { signal } from "@preact/signals";
import { type Api, send } from "../../api/client";
import { Checks, Choice, Row, Text, Words } from "../../form/fields";
import { FormDialog, useForm } from "../../form/form";
import { KEEP } from "../../form/secret";
import { href } from "../../router";
import { CopyButton } from "../../ui/controls";
import { Ago } from "../../ui/layout";
import { Dialog } from "../../ui/overlays";
import { type EditProps, Resources } from "./resources";
import { Rotated } from "./secrets";

type Token = Api["Token"];

/** The token whose value is shown. */
const created = signal<Token | undefined>(undefined);

export function Tokens() {
  const shown = created.value;
  return (
    <>
      <Resources<Token>
        title="Tokens"
        about="Create a token for each user and program. The audit shows its name with each change."
        unit="token"
        path="/v1/tokens"
        needs="admin"
        nameOf={({ name }) => name}
        edit="Rotate"
        Dialog={TokenDialog}
        removal={({ name }) => ({
          path: `/v1/tokens/${name}`,
          effect: "All nodes refuse requests with this token from now on.",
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
          {
            title: "Created",
            cell: ({ created_at: at, created_by: by }) => (
              <>
                <Ago at={at} />
                <small>by {by}</small>
              </>
            ),
          },
          { title: "Rotated", cell: (token) => <Rotated of={token} /> },
          { title: "Expires", cell: ({ expires_at: at }) => (at ? <Ago at={at} /> : "Never") },
        ]}
      />
      {shown?.token && (
        <Dialog title={`Token ${shown.name}`} onClose={() => (created.value = undefined)}>
          <p>Copy the value now. It is not shown again.</p>
          <div class="one-time">
            <code>{shown.token}</code>
            <CopyButton text={shown.token} />
          </div>
        </Dialog>
      )}
    </>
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

/** These scopes concern the whole cluster. */
const isWide = (scopes: string[]) => scopes.includes("admin") || scopes.includes("backup");

function TokenDialog({ item, onSaved, onClose }: EditProps<Token>) {
  const post = async (path: string, body: object) => {
    created.value = await send<Token>("POST", path, { body });
    await onSaved();
  };
  if (item) {
    return (
      <FormDialog
        title={`Rotate ${item.name}`}
        initial={{ keep_previous: "1h" }}
        confirm="Rotate"
        action={(body) => post(`/v1/tokens/${item.name}/rotate`, body)}
        onClose={onClose}
      >
        <p>The token gets a new value. Its name, scopes and expiry stay.</p>
        <Choice at="/keep_previous" label="The previous value" options={KEEP} />
      </FormDialog>
    );
  }
  const create = ({
    scopes,
    queues = [],
    namespaces = [],
    ...rest
  }: {
    scopes: string[];
    queues?: string[];
    namespaces?: string[];
    expires_in?: string;
  }) =>
    post("/v1/tokens", {
      ...rest,
      scopes: scopes.flatMap((scope) =>
        scope === "worker" && queues.length > 0 ? queues.map((queue) => `worker:${queue}`) : [scope],
      ),
      namespaces: isWide(scopes) ? [] : namespaces,
    });
  return (
    <FormDialog
      title="New token"
      initial={{ scopes: ["read"], expires_in: "90d" }}
      confirm="Create"
      action={create}
      onClose={onClose}
    >
      <TokenFields />
    </FormDialog>
  );
}

function TokenFields() {
  const scopes = useForm().get<string[]>("/scopes") ?? [];
  return (
    <>
      <Text at="/name" label="Name" hint="The user or program that gets the token." />
      <Checks at="/scopes" label="Scopes" options={SCOPES} />
      {scopes.includes("worker") && <Words at="/queues" label="Queues" placeholder="All queues" />}
      <Row>
        {!isWide(scopes) && <Words at="/namespaces" label="Namespaces" placeholder="All namespaces" />}
        <Choice at="/expires_in" label="Expires" options={EXPIRY} />
      </Row>
    </>
  );
}
