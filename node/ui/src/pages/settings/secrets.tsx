/** The secrets. The cluster never returns their values. */

import type { Api } from "../../api/client";
import { SecretDialog } from "../../form/secret";
import { count } from "../../format";
import { owns } from "../../state";
import { Ago } from "../../ui/layout";
import { type EditProps, Resources } from "./resources";

type Secret = Api["Secret"];

const Dialog = ({ item, ...rest }: EditProps<Secret>) => <SecretDialog rotated={item?.name} {...rest} />;

/** When a secret or a token got its value, and how long the previous one works. */
export function Rotated({ of: { rotated_at: at, previous_until: until } }: { of: Secret | Api["Token"] }) {
  return (
    <>
      <Ago at={at} />
      {until && (
        <small>
          The previous value expires <Ago at={until} />
        </small>
      )}
    </>
  );
}

export function Secrets() {
  return (
    <Resources<Secret>
      title="Secrets"
      about="Passwords, keys and URLs for commands, webhooks and notification channels. Schedules refer to a secret by its name."
      unit="secret"
      path="/v1/secrets"
      needs="write"
      nameOf={({ name }) => name}
      edit="Rotate"
      Dialog={Dialog}
      canChange={({ name }) => owns(name)}
      removal={({ name, users }) =>
        users > 0
          ? undefined
          : {
              path: `/v1/secrets/${name}`,
              effect: name.endsWith(".ping-key")
                ? "The ping URLs of its namespace stop working."
                : "Nothing uses this secret.",
            }
      }
      columns={[
        { title: "Secret", cell: ({ name }) => <strong>{name}</strong> },
        { title: "Used by", class: "number", cell: ({ users }) => count(users) },
        { title: "Rotated", cell: (secret) => <Rotated of={secret} /> },
        { title: "By", cell: ({ updated_by: by }) => by },
      ]}
    />
  );
}
