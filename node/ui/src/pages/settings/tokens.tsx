/** The tokens of users and programs. The text of a token is shown only once. */

import { useState } from "preact/hooks";
import { type Api, send, get } from "../../api/client";
import { words } from "../../format";
import { useLoad } from "../../load";
import { href } from "../../router";
import { Button, CopyButton, Field } from "../../ui/controls";
import { Ago, Card, Empty, Show } from "../../ui/layout";
import { Confirm, Dialog, Menu } from "../../ui/overlays";
import { Table } from "../../ui/table";
import { toast } from "../../ui/toasts";

type Token = Api["Token"];

export const KEEP: [string, string][] = [
  ["0s", "Stops immediately"],
  ["1h", "Works for 1 more hour"],
  ["1d", "Works for 1 more day"],
  ["7d", "Works for 7 more days"],
];

export function Tokens() {
  const list = useLoad("tokens", (signal) => get<Api["Page_Token"]>("/v1/tokens", { limit: 1000 }, signal));
  const [action, setAction] = useState<{ kind: "create" | "rotate" | "delete"; token?: Token }>();
  const [created, setCreated] = useState<Token>();
  const close = () => setAction(undefined);
  const show = async (token: Token) => {
    setCreated(token);
    await list.reload();
  };
  return (
    <Card
      title="Tokens"
      actions={
        <Button icon="plus" needs="admin" onClick={() => setAction({ kind: "create" })}>
          New token
        </Button>
      }
    >
      <Show of={list}>
        {({ items }) => (
          <Table
            label="Tokens"
            items={items}
            keyOf={({ name }) => name}
            columns={[
              { title: "Token", cell: ({ name }) => <a href={href(["audit"], { user: name })} title="Changes with this token"><strong>{name}</strong></a> },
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
              {
                title: "Text changed",
                cell: ({ rotated_at: at, previous_until: until }) => (
                  <>
                    <Ago at={at} />
                    {until && (
                      <small>
                        The previous one stops <Ago at={until} />
                      </small>
                    )}
                  </>
                ),
              },
              { title: "Expires", cell: ({ expires_at: at }) => (at ? <Ago at={at} /> : "Never") },
              {
                title: "",
                cell: (token) => (
                  <Menu
                    label={`Actions for ${token.name}`}
                    items={[
                      { label: "Replace the text …", icon: "refresh", needs: "admin", onSelect: () => setAction({ kind: "rotate", token }) },
                      { label: "Delete …", icon: "trash", danger: true, needs: "admin", onSelect: () => setAction({ kind: "delete", token }) },
                    ]}
                  />
                ),
              },
            ]}
          >
            <Empty title="No tokens">
              <p>Create a token for each user and program. The audit page shows its name with each change.</p>
            </Empty>
          </Table>
        )}
      </Show>
      {action?.kind === "create" && <Create onCreated={show} onClose={close} />}
      {action?.kind === "rotate" && <Rotate name={action.token!.name} onRotated={show} onClose={close} />}
      {action?.kind === "delete" && (
        <Confirm
          title={`Delete ${action.token!.name}?`}
          confirm="Delete"
          danger
          onClose={close}
          action={async () => {
            await send("DELETE", `/v1/tokens/${action.token!.name}`);
            toast(`Token ${action.token!.name} deleted`);
            await list.reload();
          }}
        >
          <p>All nodes refuse requests with this token from now on.</p>
        </Confirm>
      )}
      {created?.token && (
        <Dialog title={`Token ${created.name}`} onClose={() => setCreated(undefined)}>
          <p>Copy the text now. It is not shown again.</p>
          <div class="one-time">
            <code>{created.token}</code>
            <CopyButton text={created.token} />
          </div>
        </Dialog>
      )}
    </Card>
  );
}

const SCOPES: [string, string][] = [
  ["read", "See schedules, runs, logs and the ledger"],
  ["operate", "Also pause, run, cancel and repeat"],
  ["write", "Also create, change and delete"],
  ["admin", "Everything, including tokens and nodes"],
  ["worker", "Run the jobs of queues"],
  ["metrics", "Read the metrics"],
];
const EXPIRY: [string, string][] = [
  ["30d", "In 30 days"],
  ["90d", "In 90 days"],
  ["365d", "In a year"],
  ["", "Never"],
];

function Create({ onCreated, onClose }: { onCreated: (token: Token) => Promise<void>; onClose: () => void }) {
  const [name, setName] = useState("");
  const [scopes, setScopes] = useState(["read"]);
  const [queues, setQueues] = useState("");
  const [namespaces, setNamespaces] = useState("");
  const [expiry, setExpiry] = useState("90d");
  // This scope concerns the whole cluster.
  const isWide = scopes.includes("admin");
  const create = async () => {
    const own = scopes.flatMap((scope) => (scope === "worker" && words(queues).length > 0 ? words(queues).map((queue) => `worker:${queue}`) : [scope]));
    const body = { name, scopes: own, namespaces: isWide ? [] : words(namespaces), expires_in: expiry || null };
    await onCreated(await send<Token>("POST", "/v1/tokens", { body }));
  };
  return (
    <Confirm title="New token" confirm="Create" action={create} onClose={onClose}>
      <Field label="Name" hint="The user or program that gets the token.">
        {(ids) => <input {...ids} value={name} required autocomplete="off" spellcheck={false} onInput={(event) => setName(event.currentTarget.value.trim())} />}
      </Field>
      <fieldset class="check-list">
        <legend>Scopes</legend>
        {SCOPES.map(([scope, text]) => (
          <label key={scope} class="check">
            <input type="checkbox" checked={scopes.includes(scope)} onChange={({ currentTarget: { checked } }) => setScopes(checked ? [...scopes, scope] : scopes.filter((one) => one !== scope))} />
            <span>
              <strong>{scope}</strong> <span class="muted">{text}</span>
            </span>
          </label>
        ))}
      </fieldset>
      {scopes.includes("worker") && <Field label="Queues">{(ids) => <input {...ids} value={queues} placeholder="All queues" spellcheck={false} onInput={(event) => setQueues(event.currentTarget.value)} />}</Field>}
      <div class="field-row">
        <Field label="Namespaces">{(ids) => <input {...ids} value={isWide ? "" : namespaces} disabled={isWide} placeholder="All namespaces" spellcheck={false} onInput={(event) => setNamespaces(event.currentTarget.value)} />}</Field>
        <Field label="Expires">{(ids) => <Select {...ids} value={expiry} options={EXPIRY} onChange={setExpiry} />}</Field>
      </div>
    </Confirm>
  );
}

function Rotate({ name, onRotated, onClose }: { name: string; onRotated: (token: Token) => Promise<void>; onClose: () => void }) {
  const [keep, setKeep] = useState("1h");
  const rotate = async () => onRotated(await send<Token>("POST", `/v1/tokens/${name}/rotate`, { body: { keep_previous: keep } }));
  return (
    <Confirm title={`Replace the text of ${name}?`} confirm="Replace" action={rotate} onClose={onClose}>
      <p>The token gets a new text. Its name, scopes and expiry stay.</p>
      <Field label="The old text">{(ids) => <Select {...ids} value={keep} options={KEEP} onChange={setKeep} />}</Field>
    </Confirm>
  );
}

interface SelectProps {
  id: string;
  value: string;
  options: [value: string, label: string][];
  onChange: (value: string) => void;
}

export function Select({ options, onChange, ...rest }: SelectProps) {
  return (
    <select {...rest} onChange={(event) => onChange(event.currentTarget.value)}>
      {options.map(([value, label]) => (
        <option key={value} value={value}>
          {label}
        </option>
      ))}
    </select>
  );
}
