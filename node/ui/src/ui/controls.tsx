/** Buttons, links that look like buttons, switches of a few choices, search and form fields. */

import { type ButtonHTMLAttributes, type ComponentChildren, createContext } from "preact";
import { useContext, useId, useState } from "preact/hooks";
import { denied, type Scope } from "../state";
import { Icon, type IconName } from "./icons";
import { toast } from "./toasts";

/** Shows the error of an action. The next action clears it with an empty text. A dialog has its own place for it. */
export const ErrorSink = createContext<(text: string) => void>((text) => text && toast(text, "error"));

interface ButtonProps extends Omit<ButtonHTMLAttributes<HTMLButtonElement>, "disabled" | "type"> {
  /** `primary` is the one main action of a view. `danger` deletes something. */
  kind?: "primary" | "danger" | "plain" | "quiet";
  icon?: IconName;
  /** The name of a button that has only an icon. It is also the tooltip. */
  label?: string;
  disabled?: boolean;
  /** Disables the button if the user does not have this scope, or if writes fail. The tooltip has the reason. */
  needs?: Scope;
  type?: "button" | "submit";
  /** Shows that the action is running, and prevents a second click until it ends. Errors become a message. */
  action?: () => Promise<unknown> | void;
  /** Ignores the second click of a double click, which can come after the action has ended. */
  once?: boolean;
  children?: ComponentChildren;
}

export function Button({ kind = "plain", icon, label, action, once, disabled, needs, children, type = "button", ...rest }: ButtonProps) {
  const [isBusy, setBusy] = useState(false);
  const reason = needs && denied(needs);
  const showError = useContext(ErrorSink);
  const run = async () => {
    setBusy(true);
    showError("");
    try {
      await action?.();
    } catch (error) {
      showError((error as Error).message);
    } finally {
      setBusy(false);
    }
  };
  return (
    <button
      {...(action ? { onClick: ({ detail }: MouseEvent) => (once && detail > 1) || void run() } : {})}
      {...rest}
      type={type}
      class={`button ${kind} ${children ? "" : "icon-only"} ${rest.class ?? ""}`}
      disabled={disabled || isBusy || Boolean(reason)}
      aria-busy={isBusy}
      aria-label={label}
      title={reason ?? rest.title ?? label}
    >
      {icon && <Icon name={icon} />}
      {children}
    </button>
  );
}

interface Choice<T extends string> {
  value: T;
  label: string;
  /** A number beside the label. */
  count?: number;
  /** Draws the number in the colour of this status. */
  status?: string;
}

/** A few choices of which one is active. */
export function Choices<T extends string>(props: { label: string; value: T; choices: Choice<T>[]; onChange: (value: T) => void }) {
  const name = useId();
  return (
    <div class="choices" role="radiogroup" aria-label={props.label}>
      {props.choices.map(({ value, label, count, status }) => (
        <label key={value} class={value === props.value ? "active" : ""}>
          <input type="radio" name={name} checked={value === props.value} onChange={() => props.onChange(value)} />
          {label}
          {count !== undefined && <span class={`choice-count ${count > 0 ? (status ?? "") : ""}`}>{count.toLocaleString("en-US")}</span>}
        </label>
      ))}
    </div>
  );
}

/** A search field. The key `/` moves the focus into it. */
export function Search(props: { value: string; placeholder: string; onInput: (value: string) => void }) {
  return (
    <label class="search">
      <Icon name="search" />
      <input
        type="search"
        data-shortcut="/"
        value={props.value}
        placeholder={props.placeholder}
        aria-label={props.placeholder}
        onInput={(event) => props.onInput(event.currentTarget.value)}
        onKeyDown={(event) => event.key === "Escape" && event.currentTarget.blur()}
      />
      <kbd aria-hidden="true">/</kbd>
    </label>
  );
}

/** A form field with its label, a hint below it, and an error that replaces the hint. */
export function Field(props: { label: string; hint?: ComponentChildren; error?: string; children: (ids: { id: string; "aria-describedby": string; "aria-invalid": boolean }) => ComponentChildren }) {
  const id = useId();
  return (
    <div class={`field ${props.error ? "invalid" : ""}`}>
      <label for={id}>{props.label}</label>
      {props.children({ id, "aria-describedby": `${id}-hint`, "aria-invalid": Boolean(props.error) })}
      <div id={`${id}-hint`} class="hint" role={props.error ? "alert" : undefined}>
        {props.error ?? props.hint}
      </div>
    </div>
  );
}

/** Copies a text, and shows a message. `navigator.clipboard` exists only on pages with HTTPS or from localhost. */
export async function copyText(text: string): Promise<void> {
  if (navigator.clipboard) await navigator.clipboard.writeText(text);
  else {
    const area = document.createElement("textarea");
    area.value = text;
    (document.querySelector("dialog[open]") ?? document.body).append(area);
    area.select();
    document.execCommand("copy");
    area.remove();
  }
  toast("Copied");
}

/** A button that copies a text. */
export function CopyButton({ text, label = "Copy", children }: { text: string | (() => string); label?: string; children?: ComponentChildren }) {
  const copy = () => copyText(typeof text === "string" ? text : text());
  return (
    <Button kind="quiet" icon="copy" label={label} action={copy}>
      {children}
    </Button>
  );
}
