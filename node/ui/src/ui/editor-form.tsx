/** The form of the editor. Each field reads and writes one place of the definition, named by its JSON pointer. */

import type { ComponentChildren } from "preact";
import { useEffect, useId, useRef, useState } from "preact/hooks";
import type { Api } from "../api/client";
import { fromInput, localZone, ownZone, toInput, zoneLabel } from "../format";
import { now } from "../state";
import { Choices, Field } from "./controls";
import { Icon } from "./icons";
import { NextTimes } from "./next-times";

type Definition = Api["ScheduleDefinition"];

const read = (value: unknown, pointer: string): unknown => pointer.split("/").slice(1).reduce((at, key) => Object(at)[key], value);

/** Returns a copy of `value` with another value at a place. `undefined` removes the field. */
function write(value: unknown, [key, ...rest]: string[], to: unknown): unknown {
  if (key === undefined) return to;
  const copy = (Array.isArray(value) ? [...value] : { ...Object(value) }) as Record<string, unknown>;
  const child = write(copy[key], rest, to);
  if (child === undefined) delete copy[key];
  else copy[key] = child;
  return copy;
}

/** An error of the API as a sentence, with what to write instead. */
export const sentence = ({ detail, hint }: Api["FieldError"]) => [detail, hint].filter(Boolean).map((text) => `${text[0]!.toUpperCase()}${text.slice(1)}.`).join(" ");

const TIMES = { cron: "Cron", every: "Interval", at: "Once", none: "No time" };
const TARGETS = { command: "Command", webhook: "Webhook", queue: "Queue" };
const OVERLAPS = {
  allow: "Run both",
  skip: "Skip the new run",
  queue_one: "Let one run wait",
  queue_all: "Let all runs wait, in order",
  replace: "Ask the old run to stop, then start",
  terminate: "Cancel the old run",
};

/** Outlasts a deployment of the receiver: five minutes on average. The default of the API ends within 15 seconds. */
const LASTING_RETRY = { max_attempts: 10, initial: "5s", max: "2m" } as Definition["retry"];

const choicesOf = <T extends string>(labels: Record<T, string>) => (Object.keys(labels) as T[]).map((value) => ({ value, label: labels[value] }));

interface EditorFormProps {
  name: string;
  /** Left out for a stored schedule, whose name cannot change. */
  onName?: (name: string) => void;
  definition: Definition;
  /** `pointer` is the place that has changed. */
  onChange: (definition: Definition, pointer: string) => void;
  errors: Api["FieldError"][];
  preview: Api["Preview"] | undefined;
}

interface InputOptions {
  hint?: ComponentChildren;
  placeholder?: string;
  list?: string;
  rows?: number;
  type?: "number" | "email";
  /** Keeps an empty text instead of removing the field. */
  required?: boolean;
  /** Returns the text for the field, if it is not a text or a number. */
  format?: (value: unknown) => string;
  parse?: (text: string) => unknown;
}

export function EditorForm({ name, onName, definition, onChange, errors, preview }: EditorFormProps) {
  const zones = useId();
  const before = useRef<Record<string, unknown>>({});
  const set = (pointer: string, value: unknown) => onChange(write(definition, pointer.split("/").slice(1), value) as Definition, pointer);

  const shown = new Set<Api["FieldError"]>();
  const errorAt = (pointer: string) => {
    const found = errors.filter((error) => error.pointer === pointer || error.pointer.startsWith(`${pointer}/`));
    for (const error of found) shown.add(error);
    return found.map(sentence).join(" ") || undefined;
  };

  const input = (pointer: string, label: string, { hint, required, format = (value) => String(value ?? ""), parse, rows, ...rest }: InputOptions = {}) => (
    <Field label={label} hint={hint} error={errorAt(pointer)}>
      {(ids) => (
        <TextInput
          {...ids}
          {...rest}
          rows={rows}
          value={format(read(definition, pointer))}
          onText={(text) => set(pointer, parse ? parse(text) : text === "" && !required ? undefined : rest.type === "number" ? Number(text) : text)}
        />
      )}
    </Field>
  );

  /** Changes between forms of a field, and remembers what the user wrote in the other one. */
  const change = (pointer: string, from: string, to: string, initial: unknown) => {
    before.current[from] = read(definition, pointer);
    set(pointer, before.current[to] ?? initial);
  };

  const { specs, target, on_failure: onFailure } = definition;
  const rule = specs.length === 0 ? "none" : specs.length === 1 ? (["cron", "every", "at"] as const).find((key) => key in specs[0]!) : undefined;
  // The default of the API depends on whether the schedule has a rule for retries.
  const retryOn = JSON.stringify(definition.retry_on ?? (definition.retry ? "any" : [75]));
  const kind = (Object.keys(TARGETS) as (keyof typeof TARGETS)[]).find((key) => target[key]) ?? "command";
  const firstRules = { cron: [{ cron: "0 9 * * *", time_zone: localZone() }], every: [{ every: "1h" }], at: [{ at: new Date(Math.ceil(now.peek() / 3_600_000 + 1) * 3_600_000).toISOString() }], none: [] };
  const firstTargets = { command: { run: "" }, webhook: { url: "" }, queue: { name: "" } };
  const changeTarget = (to: keyof typeof TARGETS) => {
    before.current[kind] = target;
    // Only a new schedule gets the rule, and only while the user has not set one.
    const isUnset = onName && (!definition.retry || definition.retry === LASTING_RETRY);
    const retry = isUnset ? (to === "webhook" ? LASTING_RETRY : undefined) : definition.retry;
    onChange({ ...definition, target: before.current[to] ?? { [to]: firstTargets[to] }, retry } as Definition, "/target");
  };

  return (
    <>
      {onName ? (
        <Field label="Name" hint="namespace/name, such as billing/invoice-run" error={errorAt("/name") ?? errorAt("/namespace")}>
          {(ids) => <input {...ids} value={name} autoFocus required autocomplete="off" spellcheck={false} onInput={(event) => onName(event.currentTarget.value.trim())} />}
        </Field>
      ) : null}

      <fieldset>
        <legend>When</legend>
        {rule ? (
          <Choices label="When" value={rule} choices={choicesOf(TIMES)} onChange={(to) => change("/specs", rule, to, firstRules[to])} />
        ) : (
          <p class="muted">This schedule has {specs.length > 1 ? `${specs.length} rules` : "a recurrence rule"}. Edit {specs.length > 1 ? "them" : "it"} in the JSON view.</p>
        )}
        {rule === "cron" && (
          <div class="field-row">
            {input("/specs/0/cron", "Pattern", { required: true, hint: "Minute, hour, day, month, weekday" })}
            {input("/specs/0/time_zone", "Time zone", { list: zones, placeholder: "UTC" })}
            <datalist id={zones}>
              {["UTC", ...Intl.supportedValuesOf("timeZone")].map((zone) => (
                <option key={zone} value={zone} />
              ))}
            </datalist>
          </div>
        )}
        {rule === "every" && input("/specs/0/every", "Interval", { required: true, hint: "Such as 30s, 15m or 1h30m. It counts from 1970, so that edits and restarts do not move it." })}
        {rule === "at" && (
          <Field label={`Time (${zoneLabel()})`} error={errorAt("/specs/0/at")}>
            {(ids) => (
              <input
                {...ids}
                type="datetime-local"
                value={toInput(Date.parse(String(read(definition, "/specs/0/at"))))}
                onInput={(event) => {
                  const at = fromInput(event.currentTarget.value);
                  if (at !== null) set("/specs/0/at", new Date(at).toISOString());
                }}
              />
            )}
          </Field>
        )}
        {preview && (
          <div class="preview" role="status">
            <strong>{preview.text}</strong>
            {preview.next.length > 0 && <NextTimes runs={preview.next} zone={ownZone(definition)} />}
            {preview.warnings.map(({ message }) => (
              <p key={message} class="late">
                <Icon name="warning" /> {message}
              </p>
            ))}
          </div>
        )}
      </fieldset>

      <fieldset>
        <legend>What</legend>
        <Choices label="What" value={kind} choices={choicesOf(TARGETS)} onChange={changeTarget} />
        {kind === "command" && (
          <>
            {input("/target/command/run", "Command line", { required: true, rows: 3 })}
            <div class="field-row">
              {input("/target/command/queue", "Queue of the workers", { placeholder: "default" })}
              {input("/target/command/timeout", "Time limit", { placeholder: "none", hint: "For each attempt, such as 30m" })}
            </div>
          </>
        )}
        {kind === "webhook" && (
          <>
            {input("/target/webhook/url", "URL", { required: true, placeholder: "https://" })}
            <div class="field-row">
              {input("/target/webhook/secret_ref", "Secret for signatures", { placeholder: "none" })}
              {input("/target/webhook/timeout", "Time limit", { placeholder: "30s", hint: "For each attempt" })}
            </div>
          </>
        )}
        {kind === "queue" && (
          <div class="field-row">
            {input("/target/queue/name", "Queue", { required: true, hint: "Your own workers take the runs from this queue." })}
            {input("/target/queue/handler", "Handler", { placeholder: "none", hint: "Selects the function. Without one, the name of the schedule does." })}
          </div>
        )}
      </fieldset>

      <fieldset>
        <legend>Problems</legend>
        <div class="field-row">
          <Field label="If the last run is still active" error={errorAt("/overlap")}>
            {(ids) => (
              <select {...ids} value={definition.overlap ?? "allow"} onChange={(event) => set("/overlap", event.currentTarget.value)}>
                {choicesOf(OVERLAPS).map(({ value, label }) => (
                  <option key={value} value={value}>
                    {label}
                  </option>
                ))}
              </select>
            )}
          </Field>
          {input("/retry/max_attempts", "Attempts", { type: "number", placeholder: "5", hint: "Including the first one" })}
          {kind === "command" && (
            <Field label="Try again" error={errorAt("/retry_on")}>
              {(ids) => (
                <select {...ids} value={retryOn} onChange={(event) => set("/retry_on", JSON.parse(event.currentTarget.value))}>
                  {[...new Set(['"any"', "[75]", retryOn])].map((value) => (
                    <option key={value} value={value}>
                      {value === '"any"' ? "After any failure" : `After exit code ${JSON.parse(value).join(", ")}`}
                    </option>
                  ))}
                </select>
              )}
            </Field>
          )}
          {onFailure && !onFailure.schedule ? (
            <p class="muted">After a failure, it sends a notification. Edit it in the JSON view.</p>
          ) : (
            input("/on_failure", "After a failure, run this schedule", { placeholder: "none", format: (value) => String(read(value, "/schedule") ?? ""), parse: (text) => (text ? { schedule: text } : undefined) })
          )}
          {input("/pause_after_failures", "Pause after this many failures in a row", { type: "number", placeholder: "never" })}
          {input("/notify", "Send e-mail to", {
            placeholder: "as configured for the cluster",
            format: (value) => ((read(value, "/email") as string[]) ?? []).join(", "),
            parse: (text) => {
              const { email: _, ...others } = definition.notify ?? {};
              if (text.trim()) return { ...others, email: text.split(/[\s,]+/).filter(Boolean) };
              // Without any recipient, it would disable the messages.
              return others.slack || others.pagerduty || others.webhook ? others : undefined;
            },
          })}
        </div>
      </fieldset>

      <fieldset>
        <legend>For people</legend>
        <div class="field-row">
          {input("/description", "Description")}
          {input("/labels", "Labels", {
            placeholder: "team=billing, tier=1",
            format: (value) => Object.entries(value ?? {}).map((pair) => pair.join("=")).join(", "),
            parse: (text) => Object.fromEntries(text.split(/\s*,\s*/).filter(Boolean).map((pair) => [pair.split("=")[0], pair.split("=").slice(1).join("=")])),
          })}
        </div>
      </fieldset>

      {errors.some((error) => !shown.has(error)) && (
        <ul class="failed" role="alert">
          {errors.filter((error) => !shown.has(error)).map((error) => (
            <li key={error.pointer}>
              <code>{error.pointer}</code> {sentence(error)}
            </li>
          ))}
        </ul>
      )}
    </>
  );
}

interface TextInputProps {
  id: string;
  value: string;
  onText: (text: string) => void;
  rows?: number;
  placeholder?: string;
  list?: string;
  type?: string;
}

/** Keeps the text while the user writes, also if `value` has it in another form. */
function TextInput({ value, onText, rows, ...rest }: TextInputProps) {
  const [text, setText] = useState(value);
  const written = useRef(value);
  useEffect(() => {
    if (value !== written.current) setText(value);
    written.current = value;
  }, [value]);
  const props = {
    ...rest,
    value: text,
    autocomplete: "off",
    spellcheck: false,
    onInput: (event: Event) => {
      const { value } = event.currentTarget as HTMLInputElement;
      setText(value);
      onText(value);
    },
  };
  return rows ? <textarea {...props} rows={rows} class="mono" /> : <input {...(props as object)} />;
}
