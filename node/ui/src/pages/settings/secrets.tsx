/** The secrets that sign webhook requests. The cluster never returns their texts. */

import { useState } from "preact/hooks";
import { type Api, get, send } from "../../api/client";
import { count } from "../../format";
import { useLoad } from "../../load";
import { Button, CopyButton, Field } from "../../ui/controls";
import { Ago, Card, Empty, Show } from "../../ui/layout";
import { Confirm, Menu } from "../../ui/overlays";
import { Table } from "../../ui/table";
import { toast } from "../../ui/toasts";
import { KEEP, Select } from "./tokens";

type Secret = Api["Secret"];

export function Secrets() {
  const list = useLoad("secrets", (signal) => get<Api["Page_Secret"]>("/v1/secrets", { limit: 1000 }, signal));
  const [action, setAction] = useState<{ kind: "put" | "delete"; secret?: Secret }>();
  const close = () => setAction(undefined);
  const done = (text: string) => {
    toast(text);
    return list.reload();
  };
  return (
    <Card
      title="Secrets"
      actions={
        <Button icon="plus" needs="write" onClick={() => setAction({ kind: "put" })}>
          New secret
        </Button>
      }
    >
      <Show of={list}>
        {({ items }) => (
          <Table
            label="Secrets"
            items={items}
            keyOf={({ name }) => name}
            columns={[
              { title: "Secret", cell: ({ name }) => <strong>{name}</strong> },
              { title: "Schedules", class: "number", cell: ({ users }) => count(users) },
              {
                title: "Text changed",
                cell: ({ rotated_at: at, previous_until: until, updated_by: by }) => (
                  <>
                    <Ago at={at} /> by {by}
                    {until && (
                      <small>
                        The previous one stops <Ago at={until} />
                      </small>
                    )}
                  </>
                ),
              },
              {
                title: "",
                cell: (secret) => (
                  <Menu
                    label={`Actions for ${secret.name}`}
                    items={[
                      { label: "Replace the text …", icon: "refresh", needs: "write", onSelect: () => setAction({ kind: "put", secret }) },
                      { label: "Delete …", icon: "trash", danger: true, needs: "write", disabled: secret.users > 0, onSelect: () => setAction({ kind: "delete", secret }) },
                    ]}
                  />
                ),
              },
            ]}
          >
            <Empty title="No secrets">
              <p>A secret signs the requests of webhooks, so that the receiver can check who sent them.</p>
            </Empty>
          </Table>
        )}
      </Show>
      {action?.kind === "put" && <PutDialog secret={action.secret} onDone={done} onClose={close} />}
      {action?.kind === "delete" && (
        <Confirm title={`Delete ${action.secret!.name}?`} confirm="Delete" danger action={() => send("DELETE", `/v1/secrets/${action.secret!.name}`).then(() => done(`Secret ${action.secret!.name} deleted`))} onClose={close}>
          <p>No schedule uses this secret.</p>
        </Confirm>
      )}
    </Card>
  );
}

const randomText = () => `whsec_${btoa(String.fromCharCode(...crypto.getRandomValues(new Uint8Array(32))))}`;

function PutDialog({ secret, onDone, onClose }: { secret?: Secret; onDone: (text: string) => Promise<void>; onClose: () => void }) {
  const [name, setName] = useState(secret?.name ?? "");
  const [text, setText] = useState(randomText);
  const [keep, setKeep] = useState("1d");
  const save = async () => {
    // A new secret never replaces another one with the same name.
    await send("PUT", `/v1/secrets/${encodeURIComponent(name)}`, secret ? { body: { secret: text, keep_previous: keep } } : { body: { secret: text }, headers: { "If-None-Match": "*" } });
    await onDone(`Secret ${name} saved`);
  };
  return (
    <Confirm title={secret ? `Replace the text of ${name}?` : "New secret"} confirm="Save" action={save} onClose={onClose}>
      {!secret && <Field label="Name">{(ids) => <input {...ids} value={name} required autocomplete="off" spellcheck={false} onInput={(event) => setName(event.currentTarget.value.trim())} />}</Field>}
      <Field label="Text" hint="Copy it to the receiver of the webhook now. It is not shown again.">
        {(ids) => (
          <div class="one-time">
            <input {...ids} class="mono" value={text} autocomplete="off" spellcheck={false} onInput={(event) => setText(event.currentTarget.value.trim())} />
            <CopyButton text={text} />
          </div>
        )}
      </Field>
      {secret && <Field label="The old text">{(ids) => <Select {...ids} value={keep} options={KEEP} onChange={setKeep} />}</Field>}
    </Confirm>
  );
}
