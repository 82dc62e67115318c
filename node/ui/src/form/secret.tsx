/** Fields that refer to a secret, and the dialog that creates or rotates one. */

import { signal } from "@preact/signals";
import { useEffect, useState } from "preact/hooks";
import { send } from "../api/client";
import { can, ownPrefix } from "../state";
import { Button, CopyButton, Field } from "../ui/controls";
import { toast } from "../ui/toasts";
import { Choice, type FieldProps, Group, Name, Select, type SelectProps, Text } from "./fields";
import { FormDialog, ONLY_NEW, useError, useForm, useUnfold } from "./form";
import { namesIn } from "./pickers";

/** How long the previous value of a secret or a token works. */
export const KEEP = {
  "1d": "Stays valid for 1 day",
  "7d": "Stays valid for 7 days",
  "1h": "Stays valid for 1 hour",
  "0s": "Expires immediately",
};

/** The names of the secrets. All fields of a form share one request. */
const names = signal<string[]>([]);
let isLoading = false;

async function loadNames(): Promise<void> {
  isLoading = true;
  names.value = await namesIn("/v1/secrets").catch(() => names.peek());
  isLoading = false;
}

/** No secret can have this name. */
const NEW = "+";

/** `value` is the name of a secret, or empty. */
interface SecretSelectProps extends Omit<SelectProps, "options"> {
  /** The label for no secret. */
  none: string;
}

export function SecretSelect({ none, onChange, ...rest }: SecretSelectProps) {
  const [isCreating, setCreating] = useState(false);
  useEffect(() => {
    if (!isLoading) void loadNames();
  }, []);
  const options = {
    "": none,
    ...Object.fromEntries(names.value.map((name) => [name, `Secret ${name}`])),
    ...(can("write") && { [NEW]: "New secret …" }),
  };
  const choose = async (name: string) => {
    await loadNames();
    onChange(name);
  };
  return (
    <>
      <Select {...rest} options={options} onChange={(name) => (name === NEW ? setCreating(true) : onChange(name))} />
      {isCreating && <SecretDialog onSaved={choose} onClose={() => setCreating(false)} />}
    </>
  );
}

/** The name of a secret. */
export function SecretPicker({ at, label, hint }: FieldProps) {
  const { get, set } = useForm();
  useUnfold(Boolean(get(at)));
  return (
    <Field label={label} hint={hint} error={useError([at])}>
      {(ids) => (
        <SecretSelect
          {...ids}
          data-pointer={at}
          value={get(at) ?? ""}
          none="None"
          onChange={(name) => set(at, name || undefined)}
        />
      )}
    </Field>
  );
}

/** A text at `at`, or instead the name of a secret at `secretAt`. */
export function TextOrSecret({
  at,
  secretAt,
  label,
  hint,
  placeholder,
}: FieldProps & { secretAt: string; placeholder?: string }) {
  const { get, set } = useForm();
  const secret = get<string>(secretAt) ?? "";
  const choose = (name: string) => {
    set(at, undefined);
    set(secretAt, name || undefined);
  };
  return (
    <Group at={at} alsoAt={secretAt} label={label} hint={hint}>
      <div class="pair">
        <SecretSelect aria-label={`Source of ${label}`} value={secret} none="Text" onChange={choose} />
        {!secret && (
          <input
            aria-label={label}
            placeholder={placeholder}
            value={get<string>(at) ?? ""}
            autocomplete="off"
            spellcheck={false}
            onInput={(event) => set(at, event.currentTarget.value || undefined)}
          />
        )}
      </div>
    </Group>
  );
}

interface SecretDialogProps {
  /** The secret that gets a new value. Without it, the dialog creates one. */
  rotated?: string;
  onSaved: (name: string) => Promise<unknown>;
  onClose: () => void;
}

export function SecretDialog({ rotated, onSaved, onClose }: SecretDialogProps) {
  const save = async ({ name, ...body }: { name: string }) => {
    await send("PUT", `/v1/secrets/${encodeURIComponent(name)}`, { body, headers: rotated ? {} : ONLY_NEW });
    toast(`Saved secret ${name}`);
    await onSaved(name);
  };
  return (
    <FormDialog
      title={rotated ? `Rotate ${rotated}` : "New secret"}
      initial={{ name: rotated ?? ownPrefix() }}
      confirm="Save"
      action={save}
      onClose={onClose}
    >
      {!rotated && (
        <Name at="/name" label="Name" required hint="A name such as shop.db belongs to the namespace shop." />
      )}
      <SecretValue />
      {rotated && <Choice at="/keep_previous" label="Previous value (for webhook signatures)" options={KEEP} />}
    </FormDialog>
  );
}

const signingKey = () => `whsec_${btoa(String.fromCharCode(...crypto.getRandomValues(new Uint8Array(32))))}`;

function SecretValue() {
  const { get, set } = useForm();
  return (
    <>
      <Text at="/secret" label="Value" rows={2} mono hint="A password, a key or a URL. It is not shown again." />
      <div class="actions">
        <Button icon="refresh" onClick={() => set("/secret", signingKey())}>
          Generate a signing key
        </Button>
        <CopyButton text={get<string>("/secret") ?? ""} label="Copy the value" />
      </div>
    </>
  );
}
