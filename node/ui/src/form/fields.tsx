/** The fields of a form. `at` is the JSON pointer of the value. An empty field is left out, so it has its default. */

import type { ComponentChildren } from "preact";
import { useContext, useId, useLayoutEffect, useRef, useState } from "preact/hooks";
import { choicesOf, toInput, words, zoneLabel } from "../format";
import { Button, Choices, Field } from "../ui/controls";
import { type Flaw, MISSING, Unfold, useError, useForm, useUnfold } from "./form";
import { type InputOptions, parseInteger, parseTime, useInput } from "./input";

export interface FieldProps {
  at: string;
  label: string;
  hint?: ComponentChildren;
  required?: boolean;
}

export interface TextProps extends FieldProps, InputOptions {
  placeholder?: string;
  /** Makes it a field with several lines. */
  rows?: number;
  mono?: boolean;
  /** Texts that the browser offers. */
  suggestions?: string[];
  onFocus?: () => void;
}

export function Text({ at, label, hint, rows, mono, required, parse, suggestions, ...rest }: TextProps) {
  const { text, type, error } = useInput({ at, required, parse });
  const list = useId();
  useUnfold(text !== "" && text !== rest.placeholder);
  const props = {
    ...rest,
    "data-pointer": at,
    class: mono ? "mono" : undefined,
    value: text,
    autocomplete: "off",
    spellcheck: false,
    onInput: ({ currentTarget }: { currentTarget: { value: string } }) => type(currentTarget.value),
  };
  return (
    <Field label={label} hint={hint} error={error}>
      {(ids) => (
        <>
          {rows ? (
            <textarea {...ids} {...props} rows={rows} />
          ) : (
            <input {...ids} {...props} list={suggestions && list} />
          )}
          {suggestions && (
            <datalist id={list}>
              {suggestions.map((text) => (
                <option key={text} value={text} />
              ))}
            </datalist>
          )}
        </>
      )}
    </Field>
  );
}

export const Integer = (props: TextProps) => <Text {...props} parse={parseInteger} />;

/** A text in which spaces at the ends mean nothing. */
export const Name = (props: TextProps) => <Text parse={(text) => text.trim()} {...props} />;

/** A list of texts without spaces, separated by commas. */
export const Words = (props: TextProps) => <Text {...props} parse={words} />;

export interface SelectProps {
  id?: string;
  class?: string;
  "aria-label"?: string;
  "data-pointer"?: string;
  value: string;
  /** The labels by their values. */
  options: Record<string, string>;
  onChange: (value: string) => void;
}

/** A list of choices that is not bound to a form. It also offers a value that is not one of them. */
export function Select({ options, onChange, ...rest }: SelectProps) {
  const all = Object.hasOwn(options, rest.value) ? options : { ...options, [rest.value]: rest.value };
  return (
    <select {...rest} onChange={(event) => onChange(event.currentTarget.value)}>
      {Object.entries(all).map(([value, label]) => (
        <option key={value} value={value}>
          {label}
        </option>
      ))}
    </select>
  );
}

interface ChoiceProps extends FieldProps, Pick<SelectProps, "options"> {
  /** Replaces storing the option as a text. */
  onChange?: (option: string) => void;
}

/** The first option is the default. */
export function Choice({ at, label, hint, required, options, onChange }: ChoiceProps) {
  const { get, set } = useForm();
  const [initial = ""] = Object.keys(options);
  const value = String(get(at) ?? initial);
  useUnfold(value !== initial);
  const change = onChange ?? ((to: string) => set(at, to || undefined));
  return (
    <Field label={label} hint={hint} error={useError([at], required && !value ? MISSING : undefined)}>
      {(ids) => <Select {...ids} data-pointer={at} value={value} options={options} onChange={change} />}
    </Field>
  );
}

/** A boolean whose default the node chooses, which a checkbox could not leave to it. */
export function YesOrNo(props: FieldProps) {
  const { set } = useForm();
  const options = { "": "Default", true: "Yes", false: "No" };
  return <Choice {...props} options={options} onChange={(to) => set(props.at, to ? to === "true" : undefined)} />;
}

/** A few options side by side, of which the user must choose one. */
export function Radios({ options, ...group }: ChoiceProps) {
  const { get, set } = useForm();
  const value = get<string>(group.at) ?? "";
  return (
    <Group {...group} flaw={value ? undefined : MISSING}>
      <Choices label={group.label} value={value} choices={choicesOf(options)} onChange={(to) => set(group.at, to)} />
    </Group>
  );
}

export function Check({ at, label, initial = false }: FieldProps & { initial?: boolean }) {
  const { get, set } = useForm();
  const error = useError([at]);
  const isChecked = get<boolean>(at) ?? initial;
  useUnfold(isChecked !== initial);
  return (
    <label class="check">
      <input
        type="checkbox"
        data-pointer={at}
        aria-invalid={Boolean(error)}
        checked={isChecked}
        onChange={({ currentTarget: { checked } }) => set(at, checked === initial ? undefined : checked)}
      />
      <span>
        {label} {error && <span class="failed">{error}</span>}
      </span>
    </label>
  );
}

/** A list with some of the options. `initial` is the default of the API. */
export function Checks({ at, label, options, initial = [] }: FieldProps & ChecksProps) {
  const { get, set } = useForm();
  const chosen = get<string[]>(at) ?? initial;
  const toggle = (value: string) =>
    set(at, chosen.includes(value) ? chosen.filter((one) => one !== value) : [...chosen, value]);
  return (
    <Group at={at} label={label}>
      <div class="checks">
        {Object.entries(options).map(([value, text]) => (
          <label key={value} class="check">
            <input type="checkbox" checked={chosen.includes(value)} onChange={() => toggle(value)} />
            <span>{text}</span>
          </label>
        ))}
      </div>
    </Group>
  );
}

interface ChecksProps {
  options: Record<string, ComponentChildren>;
  initial?: string[];
}

/** The text of a date input that is partly filled in. The browser reports no value then, and sends no `input` event. */
const PARTIAL = "partial";
const formatTime = (value: unknown) => (Date.parse(String(value)) >= 0 ? toInput(Date.parse(String(value))) : "");

/** A moment, in the zone of the page. */
export function Time({ at, label, hint, required }: FieldProps) {
  const { text, type, error } = useInput({ at, required, parse: parseTime, format: formatTime });
  useUnfold(text !== "");
  const read = ({ currentTarget: { value, validity } }: { currentTarget: HTMLInputElement }) => {
    const shown = validity.badInput ? PARTIAL : value;
    if (shown !== text) type(shown);
  };
  const zone = zoneLabel(Date.parse(useForm().get(at) ?? "") || undefined);
  const props = { "data-pointer": at, onInput: read, onKeyDown: read, onKeyUp: read, onBlur: read };
  return (
    <Field label={`${label} (${zone})`} hint={hint} error={error}>
      {(ids) => (
        <input {...ids} {...props} type="datetime-local" max="9999-12-31T23:59" value={text === PARTIAL ? "" : text} />
      )}
    </Field>
  );
}

interface GroupProps extends FieldProps {
  /** A second place that the group edits. */
  alsoAt?: string;
  flaw?: Flaw;
  children: ComponentChildren;
}

/** Several controls for one value, with their label and their errors. */
export function Group({ at, alsoAt = at, label, hint, flaw, children }: GroupProps) {
  const error = useError([at, alsoAt], flaw);
  return (
    <fieldset
      class={`field ${error ? "invalid" : ""}`}
      data-pointer={`${at} ${alsoAt}`}
      aria-invalid={error ? true : undefined}
      tabIndex={-1}
    >
      <legend>{label}</legend>
      {children}
      <div class="hint" role={error ? "alert" : undefined}>
        {error ?? hint}
      </div>
    </fieldset>
  );
}

interface ItemsProps<T> {
  items: T[];
  /** The word for one item, such as `rule`. */
  unit: string;
  create: () => T;
  onChange: (items: T[]) => void;
  /** The fewest items. */
  least?: number;
  /** Hides the button that adds an item. */
  isFull?: boolean;
  children: (place: number) => ComponentChildren;
}

/** A list whose items can be added and removed. */
export function Items<T>({ items, unit, create, onChange, least = 0, isFull, children }: ItemsProps<T>) {
  // The fields of an item keep what was typed. After a removal, they must not keep it for another item.
  const [removals, setRemovals] = useState(0);
  const id = useId();
  const isAdded = useRef(false);
  useUnfold(items.length > least);
  useLayoutEffect(() => {
    const last = isAdded.current ? document.getElementById(id)?.previousElementSibling : undefined;
    last?.querySelector<HTMLElement>("input, select")?.focus();
    isAdded.current = false;
  });
  const add = () => {
    isAdded.current = true;
    onChange([...items, create()]);
  };
  const remove = (place: number) => {
    document.getElementById(id)?.focus();
    setRemovals(removals + 1);
    onChange(items.toSpliced(place, 1));
  };
  return (
    <>
      {[...items.keys()].map((place) => (
        <div key={`${removals} ${place}`} class="item">
          <div>{children(place)}</div>
          {items.length > least && (
            <Button kind="quiet" icon="close" label={`Remove ${unit} ${place + 1}`} onClick={() => remove(place)} />
          )}
        </div>
      ))}
      {!isFull && (
        <Button kind="quiet" class="add" icon="plus" id={id} onClick={add}>
          Add {unit}
        </Button>
      )}
    </>
  );
}

/** The items of the list at a place. `children` gets the pointer of each. */
export function List<T>({ at, children, ...rest }: ListProps<T>) {
  const { get, set } = useForm();
  return (
    <Items {...rest} items={get<T[]>(at) ?? []} onChange={(items) => set(at, items.length > 0 ? items : undefined)}>
      {(place) => children(`${at}/${place}`)}
    </Items>
  );
}

interface ListProps<T> extends Pick<ItemsProps<T>, "unit" | "create" | "least" | "isFull"> {
  at: string;
  children: (at: string) => ComponentChildren;
}

export const Row = ({ children }: { children: ComponentChildren }) => <div class="field-row">{children}</div>;

/** Fields that most users do not need. They stay folded unless one has an error, or another value than its default. */
export function More({ title, children }: { title: string; children: ComponentChildren }) {
  const details = useRef<HTMLDetailsElement>(null);
  const unfoldOuter = useContext(Unfold);
  const unfold = () => {
    details.current?.toggleAttribute("open", true);
    unfoldOuter();
  };
  return (
    <details ref={details} class="more-fields">
      <summary>{title}</summary>
      <div>
        <Unfold.Provider value={unfold}>{children}</Unfold.Provider>
      </div>
    </details>
  );
}
