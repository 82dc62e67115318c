/** Names with values, one row for each: labels, environment variables and headers. */

import { useState } from "preact/hooks";
import { capitalize } from "../format";
import { type FieldProps, Group, Items } from "./fields";
import { Flaw, MISSING, useForm, useUnfold } from "./form";
import { SecretSelect } from "./secret";

interface Pair {
  name: string;
  value: string;
  /** The name of the secret that replaces the value, or empty. */
  secret: string;
}

interface PairsProps extends FieldProps {
  /** The word for one pair, such as `header`. */
  unit: string;
  /** The place of the pairs whose values are secrets, if there can be some. */
  secretsAt?: string;
  /** Whether `at` has the names of secrets instead of texts. */
  onlySecrets?: boolean;
}

const NO_SECRET = new Flaw("incomplete", "Choose the secret that contains the value.");

const isBlank = ({ name, value, secret }: Pair) => !name && !value && !secret;

export function Pairs({ unit, onlySecrets, ...group }: PairsProps) {
  const [textsAt, secretsAt] = onlySecrets ? [undefined, group.at] : [group.at, group.secretsAt];
  const { get, set } = useForm();
  const stored = (at: string | undefined) => Object.entries((at && get<Record<string, string>>(at)) || {});
  const [pairs, setPairs] = useState<Pair[]>(() => [
    ...stored(textsAt).map(([name, value]) => ({ name, value, secret: "" })),
    ...stored(secretsAt).map(([name, secret]) => ({ name, value: "", secret })),
  ]);
  useUnfold(Boolean(onlySecrets) && pairs.length > 0);
  const change = (changed: Pair[]) => {
    const store = (at: string, some: Pair[]) =>
      set(
        at,
        some.length > 0 ? Object.fromEntries(some.map((pair) => [pair.name, pair.secret || pair.value])) : undefined,
      );
    const texts = changed.filter((pair) => !isBlank(pair) && !pair.secret);
    const secrets = changed.filter((pair) => pair.secret);
    setPairs(changed);
    if (textsAt) store(textsAt, texts);
    if (secretsAt) store(secretsAt, secrets);
  };
  const names = pairs.map(({ name }) => name);
  const twice = names.find((name, place) => name && names.indexOf(name) < place);
  const lacksSecret = onlySecrets && pairs.some(({ name, secret }) => name && !secret);
  const missing = lacksSecret ? NO_SECRET : group.required && pairs.every(isBlank) ? MISSING : undefined;
  return (
    <Group
      {...group}
      alsoAt={secretsAt}
      flaw={twice ? new Flaw("invalid", `${twice} is set twice. Keep one.`) : missing}
    >
      <Items items={pairs} unit={unit} create={() => ({ name: "", value: "", secret: "" })} onChange={change}>
        {(place) => {
          const pair = pairs[place] as Pair;
          const edit = (part: Partial<Pair>) => change(pairs.with(place, { ...pair, ...part }));
          const title = `${capitalize(unit)} ${place + 1}`;
          return (
            <div class="pair">
              <input
                aria-label={`${title}: name`}
                placeholder="Name"
                value={pair.name}
                spellcheck={false}
                onInput={(event) => edit({ name: event.currentTarget.value })}
              />
              {secretsAt && (
                <SecretSelect
                  aria-label={`${title}: source`}
                  value={pair.secret}
                  none={onlySecrets ? "Choose a secret" : "Text"}
                  onChange={(secret) => edit({ secret })}
                />
              )}
              {textsAt && !pair.secret && (
                // An `input` would drop the line breaks of a value.
                <textarea
                  aria-label={`${title}: value`}
                  placeholder="Value"
                  rows={Math.min(6, pair.value.split("\n").length)}
                  value={pair.value}
                  spellcheck={false}
                  onInput={(event) => edit({ value: event.currentTarget.value })}
                />
              )}
            </div>
          );
        }}
      </Items>
    </Group>
  );
}
