/** Names with values, one row for each: labels, environment variables and headers. */

import { useState } from "preact/hooks";
import { capitalize } from "../format";
import { type FieldProps, Group, Items } from "./fields";
import { Flaw, MISSING, useForm } from "./form";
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
}

const isBlank = ({ name, value, secret }: Pair) => !name && !value && !secret;

export function Pairs({ unit, secretsAt, ...group }: PairsProps) {
  const { get, set } = useForm();
  const stored = (at: string | undefined) => Object.entries((at && get<Record<string, string>>(at)) || {});
  const [pairs, setPairs] = useState<Pair[]>(() => [
    ...stored(group.at).map(([name, value]) => ({ name, value, secret: "" })),
    ...stored(secretsAt).map(([name, secret]) => ({ name, value: "", secret })),
  ]);
  const change = (changed: Pair[]) => {
    const store = (at: string, some: Pair[]) =>
      set(
        at,
        some.length > 0 ? Object.fromEntries(some.map((pair) => [pair.name, pair.secret || pair.value])) : undefined,
      );
    const texts = changed.filter((pair) => !isBlank(pair) && !pair.secret);
    const secrets = changed.filter((pair) => pair.secret);
    setPairs(changed);
    store(group.at, texts);
    if (secretsAt) store(secretsAt, secrets);
  };
  const names = pairs.map(({ name }) => name);
  const twice = names.find((name, place) => name && names.indexOf(name) < place);
  const missing = group.required && pairs.every(isBlank) ? MISSING : undefined;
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
                  none="Text"
                  onChange={(secret) => edit({ secret })}
                />
              )}
              {!pair.secret && (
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
