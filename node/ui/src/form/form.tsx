/** A form that edits the body of a request. Each field is named by its JSON pointer, as the errors of the API are. */

import { type ComponentChildren, createContext, Fragment } from "preact";
import { useContext, useEffect, useLayoutEffect, useRef, useState } from "preact/hooks";
import { type Api, ApiError } from "../api/client";
import { rebase } from "../api/patch";
import { capitalize } from "../format";
import { useLoad } from "../load";
import { Button } from "../ui/controls";
import { Dialog } from "../ui/overlays";
import "../styles/form.css";

type FieldError = Api["FieldError"];

export interface FormState<T> {
  value: T;
  errors: FieldError[];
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

/** Moves the focus to a field, and unfolds the sections around it. */
function reveal(field: HTMLElement | null | undefined): void {
  for (let at = field?.closest("details"); at; at = at.parentElement?.closest("details")) at.open = true;
  field?.focus();
}

export function useFormState<T>(initial: T): FormState<T> {
  const [value, setValue] = useState(initial);
  const [errors, setErrors] = useState<FieldError[]>([]);
  const [rejections, setRejections] = useState(0);
  const root = useRef<HTMLFormElement>(null);
  useEffect(() => {
    if (rejections > 0) reveal(root.current?.querySelector<HTMLElement>("[aria-invalid=true]"));
  }, [rejections]);

  const submit = async (request: () => Promise<unknown>) => {
    // A text that cannot be parsed is not in `value`.
    const unparsed = root.current?.querySelector<HTMLElement>("[data-unparsed]");
    reveal(unparsed);
    if (unparsed) return false;
    setErrors([]);
    try {
      await request();
      return true;
    } catch (error) {
      if (!(error instanceof ApiError)) throw error;
      const isTaken = error.code === "already_exists";
      const found = isTaken ? invalid("/name", "this name is in use", "choose another one").errors : error.errors;
      if (found.length === 0) throw error;
      setErrors(found);
      setRejections((before) => before + 1);
      return false;
    }
  };
  return {
    value,
    errors,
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

/** Returns the errors at or inside these places as one text. The field must list them in `data-pointer`. */
export function useError(...pointers: string[]): string | undefined {
  const found = useForm().errors.filter((error) => pointers.some((pointer) => contains(pointer, error.pointer)));
  useUnfold(found.length > 0);
  return found.map(sentence).join(" ") || undefined;
}

interface FormProps<T> {
  state: FormState<T>;
  footer: ComponentChildren;
  children: ComponentChildren;
}

/** Errors that belong to no field are above the buttons. */
export function Form<T>({ state, footer, children }: FormProps<T>) {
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
    <form ref={root} class="form" noValidate onSubmit={(event) => event.preventDefault()}>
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
export function FormDialog<T>({ title, initial, confirm, action, loadStored, onClose, children }: FormDialogProps<T>) {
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
      <Button kind="primary" type="submit" action={save}>
        {confirm}
      </Button>
    </>
  );
  return (
    <Dialog title={title} onClose={onClose}>
      <Form state={state} footer={footer}>
        <Fragment key={conflicts}>{children}</Fragment>
      </Form>
    </Dialog>
  );
}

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

/** Returns the name that the user has typed, as a part of a path. Fails if it is empty. */
export function segment(name: string | undefined): string {
  if (!name?.trim()) throw invalid("/name", "the name is missing");
  return encodeURIComponent(name.trim());
}

/** The header of a request that must not replace anything. */
export const ONLY_NEW = { "If-None-Match": "*" };

/** Returns the header of a request that replaces only this version. Without a version, it replaces nothing. */
export const ifUnchanged = (etag: string | null | undefined): Record<string, string> =>
  etag ? { "If-Match": etag } : ONLY_NEW;
