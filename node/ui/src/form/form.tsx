/** A form that edits the body of a request. Each field is named by its JSON pointer, as the errors of the API are. */

import { type ComponentChildren, createContext, Fragment } from "preact";
import { useContext, useEffect, useId, useLayoutEffect, useRef, useState } from "preact/hooks";
import { type Api, ApiError } from "../api/client";
import { rebase } from "../api/patch";
import { capitalize } from "../format";
import { useLoad } from "../load";
import { Button } from "../ui/controls";
import { Dialog } from "../ui/overlays";
import "../styles/form.css";

type FieldError = Api["FieldError"];

/** Why the text of a field is no value. Only `invalid` is shown immediately, because the user is still typing the others. */
export class Flaw {
  constructor(
    readonly state: "empty" | "incomplete" | "invalid",
    readonly text: string,
  ) {}
}

export const MISSING = new Flaw("empty", "This field is required.");

export interface FormState<T> {
  value: T;
  errors: FieldError[];
  /** The states of the fields that are not valid. `value` is what the form shows only if there are none. */
  flaws: Flaw["state"][];
  setFlaw: (field: string, state: Flaw["state"] | undefined) => void;
  /** True once the user has tried to submit the form in vain. */
  isRejected: boolean;
  root: { current: HTMLFormElement | null };
  get: <V>(pointer: string) => V | undefined;
  /** Changes one place, and forgets its errors. `undefined` removes the field. The empty pointer is the whole value. */
  set: (pointer: string, value: unknown) => void;
  /** Runs a request, and shows its errors at their fields. Returns true if it has succeeded. */
  submit: (request: () => Promise<unknown>) => Promise<boolean>;
}

const keysOf = (pointer: string) => pointer.split("/").slice(1);
const contains = (outer: string, inner: string) => inner === outer || inner.startsWith(`${outer}/`);

/** Returns a copy of `value` with another value at a place. */
export function write(value: unknown, [key, ...rest]: string[], to: unknown): unknown {
  if (key === undefined) return to;
  if (value == null && to === undefined) return value;
  const copy = (Array.isArray(value) ? [...value] : { ...Object(value) }) as Record<string, unknown>;
  copy[key] = write(copy[key], rest, to);
  if (copy[key] === undefined) delete copy[key];
  return copy;
}

/** Returns an error as sentences, with what to write instead. */
export const sentence = ({ detail, hint }: FieldError): string =>
  [detail, hint].flatMap((text) => (text ? `${capitalize(text)}.` : [])).join(" ");

/** Returns an error that `submit` shows at a field. */
export const invalid = (pointer: string, detail: string, hint = ""): ApiError =>
  new ApiError(422, "invalid", detail, [{ pointer, detail, hint }]);

export function useFormState<T>(initial: T): FormState<T> {
  const [value, setValue] = useState(initial);
  const [errors, setErrors] = useState<FieldError[]>([]);
  const [rejections, setRejections] = useState(0);
  const [flaws, setFlaws] = useState<Record<string, Flaw["state"]>>({});
  const root = useRef<HTMLFormElement>(null);
  useEffect(() => {
    const field = rejections > 0 ? root.current?.querySelector<HTMLElement>("[aria-invalid=true]") : undefined;
    for (let at = field?.closest("details"); at; at = at.parentElement?.closest("details")) at.open = true;
    field?.focus();
  }, [rejections]);

  const reject = (found: FieldError[]) => {
    setErrors(found);
    setRejections((before) => before + 1);
    return false;
  };
  const submit = async (request: () => Promise<unknown>) => {
    if (Object.keys(flaws).length > 0) return reject(errors);
    setErrors([]);
    try {
      await request();
      return true;
    } catch (error) {
      if (!(error instanceof ApiError)) throw error;
      const isTaken = error.code === "already_exists";
      const found = isTaken ? invalid("/name", "this name is in use", "choose another one").errors : error.errors;
      if (found.length === 0) throw error;
      return reject(found);
    }
  };
  return {
    value,
    errors,
    flaws: Object.values(flaws),
    setFlaw: (field, state) => setFlaws((old) => write(old, [field], state) as typeof flaws),
    isRejected: rejections > 0,
    root,
    submit,
    get: <V,>(pointer: string) =>
      (keysOf(pointer).reduce<unknown>((at, key) => Object(at)[key], value) ?? undefined) as V | undefined,
    set: (pointer, to) => {
      setValue((old) => write(old, keysOf(pointer), to) as T);
      setErrors((old) => old.filter((error) => !contains(pointer, error.pointer) && !contains(error.pointer, pointer)));
    },
  };
}

const Context = createContext<FormState<unknown> | undefined>(undefined);

/** Returns the form around a field. */
export function useForm(): FormState<unknown> {
  const form = useContext(Context);
  if (!form) throw new Error("a field needs a form");
  return form;
}

/** Opens the folded sections around a field. */
export const Unfold = createContext(() => {});

/** Opens the folded sections around a field when it gets something to show. The user can fold them again. */
export function useUnfold(isNeeded: boolean): void {
  const unfold = useContext(Unfold);
  useLayoutEffect(() => {
    if (isNeeded) unfold();
  }, [isNeeded]);
}

/**
 * Returns what a field shows as its error: its flaw, which also prevents the request, or the errors of the API at or
 * inside its JSON pointers. The field must list those in `data-pointer`.
 */
export function useError(pointers: string[], flaw?: Flaw): string | undefined {
  const { errors, setFlaw, isRejected } = useForm();
  const id = useId();
  useLayoutEffect(() => {
    if (!flaw) return;
    setFlaw(id, flaw.state);
    return () => setFlaw(id, undefined);
  }, [flaw?.state]);
  const found = errors.filter((error) => pointers.some((pointer) => contains(pointer, error.pointer)));
  const text = flaw ? (isRejected || flaw.state === "invalid") && flaw.text : found.map(sentence).join(" ");
  useUnfold(Boolean(text));
  return text || undefined;
}

/** Returns a function that switches between variants. It sets the given JSON pointers, or restores their values for that variant. */
export function useSwitch<K>(current: K): (to: K, initial: Record<string, unknown>) => void {
  const { get, set } = useForm();
  const kept = useRef(new Map<K, Record<string, unknown>>()).current;
  return (to, initial) => {
    if (to === current) return;
    kept.set(current, Object.fromEntries(Object.keys(initial).map((at) => [at, get(at)])));
    for (const [at, value] of Object.entries(kept.get(to) ?? initial)) set(at, value);
  };
}

interface FormProps<T> {
  state: FormState<T>;
  class?: string;
  footer: ComponentChildren;
  children: ComponentChildren;
}

/** Errors that belong to no field are above the buttons. */
export function Form<T>({ state, class: name = "form", footer, children }: FormProps<T>) {
  const { root, errors } = state;
  const [others, setOthers] = useState<string[]>([]);
  useEffect(() => {
    const fields = [...(root.current?.querySelectorAll<HTMLElement>("[data-pointer]") ?? [])];
    const pointers = fields.flatMap(({ dataset }) => dataset.pointer?.split(" ") ?? []);
    const found = errors
      .filter((error) => !pointers.some((pointer) => contains(pointer, error.pointer)))
      .map((error) => `${keysOf(error.pointer).join(" › ") || "Request"}: ${sentence(error)}`);
    if (String(found) !== String(others)) setOthers(found);
  });
  return (
    <form ref={root} class={name} noValidate onSubmit={(event) => event.preventDefault()}>
      <Context.Provider value={state}>{children}</Context.Provider>
      <footer>
        {others.map((text) => (
          <p key={text} class="notice failed" role="alert">
            {text}
          </p>
        ))}
        {footer}
      </footer>
    </form>
  );
}

interface FormDialogProps<T> {
  title: string;
  initial: T;
  /** The verb on the button. */
  confirm: string;
  danger?: boolean;
  /** The user must type this text first. */
  typed?: string;
  action: (value: T) => Promise<unknown>;
  /** Loads the stored value after a conflict, for a form that edits one. `undefined` if it was deleted. */
  loadStored?: () => Promise<T | undefined>;
  onClose: () => void;
  children: ComponentChildren;
}

/** The errors of a conditional write whose condition has failed. */
const CONFLICTS = ["version_conflict", "already_exists", "not_found"];
const CHANGED =
  "Not saved: someone changed this while you were editing it. The form now has their changes and yours. Check it, and save again.";
const DELETED = "Not saved: someone deleted this while you were editing it. Save again to create it.";

/** A dialog with a form. Closes after its action has succeeded. */
export function FormDialog<T>(props: FormDialogProps<T>) {
  const { title, initial, confirm, danger, typed = "", action, loadStored, onClose, children } = props;
  const [text, setText] = useState("");
  const state = useFormState(initial);
  /** The version that the user's changes are based on. */
  const [base, setBase] = useState(initial);
  /** Fields keep what was typed, so they are created again after each conflict. */
  const [conflicts, setConflicts] = useState(0);
  /** The user can type on while a request is under way. */
  const latest = useRef(state.value);
  latest.current = state.value;
  const mergeIfConflict = async (error: unknown) => {
    const isConflict = error instanceof ApiError && CONFLICTS.includes(error.code);
    if (!isConflict || !loadStored) throw error;
    const stored = await loadStored();
    const next = stored ?? { ...base, etag: undefined };
    state.set("", rebase(base, latest.current, next));
    setBase(next);
    setConflicts(conflicts + 1);
    throw new Error(stored ? CHANGED : DELETED);
  };
  const save = async () => {
    if (await state.submit(() => action(state.value).catch(mergeIfConflict))) onClose();
  };
  const footer = (
    <>
      <Button onClick={onClose}>Cancel</Button>
      <Button kind={danger ? "danger" : "primary"} type="submit" disabled={text !== typed} action={save}>
        {confirm}
      </Button>
    </>
  );
  return (
    <Dialog title={title} onClose={onClose}>
      <Form state={state} footer={footer}>
        <Fragment key={conflicts}>{children}</Fragment>
        {typed && (
          <label class="field">
            <span>
              Type <strong>{typed}</strong> to confirm
            </span>
            <input value={text} autocomplete="off" onInput={(event) => setText(event.currentTarget.value)} />
          </label>
        )}
      </Form>
    </Dialog>
  );
}

/** Asks before an action. */
export const Confirm = (props: Omit<FormDialogProps<unknown>, "initial">) => <FormDialog initial={{}} {...props} />;

/** A dialog that loads the value that it edits. */
export function EditDialog<T>(props: Omit<FormDialogProps<T>, "initial" | "loadStored"> & { load: () => Promise<T> }) {
  const { load, ...rest } = props;
  const { data, error } = useLoad("", load);
  const loadStored = () =>
    load().catch((error) => {
      if (error.code !== "not_found") throw error;
      return undefined;
    });
  if (data) return <FormDialog {...rest} initial={data} loadStored={loadStored} />;
  if (!error) return null;
  return (
    <Dialog title={props.title} onClose={props.onClose}>
      <p role="alert">{error.message}</p>
    </Dialog>
  );
}

/** The header of a request that must not replace anything. */
export const ONLY_NEW = { "If-None-Match": "*" };

/** Returns the header of a request that replaces only this version. Without a version, it replaces nothing. */
export const ifUnchanged = (etag: string | null | undefined): Record<string, string> =>
  etag ? { "If-Match": etag } : ONLY_NEW;
