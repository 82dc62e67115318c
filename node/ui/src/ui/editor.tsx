/** The dialog that creates or edits a schedule: a form for the common fields, and the whole definition as JSON. */

import { useEffect, useRef, useState } from "preact/hooks";
import { type Api, ApiError, requestWithHeaders, send } from "../api/client";
import { isRounded, parse } from "../api/json";
import { definitionOf, toYaml } from "../copy-as";
import { localZone } from "../format";
import { useDebounced, useLast, useLoad } from "../load";
import { go, scheduleHref } from "../router";
import { Button, Choices, CopyButton } from "./controls";
import { EditorForm, sentence } from "./editor-form";
import { Ago, Show } from "./layout";
import { Dialog } from "./overlays";
import { toast } from "./toasts";
import "../styles/editor.css";

type Definition = Api["ScheduleDefinition"];
type Loaded = [Api["Schedule"], Headers];

/** The version of a schedule that the user edits. `etag` is the version that the changes are based on; `null` for a new schedule. */
interface Draft {
  name: string;
  etag: string | null;
  definition: Definition;
}

/** Unsaved changes of closed dialogs, by the name of the schedule. */
const unsaved = new Map<string, Draft>();

const newDraft = (): Draft => ({
  name: "",
  etag: null,
  definition: {
    specs: [{ cron: "0 9 * * *", time_zone: localZone() }],
    target: { command: { run: "" } },
  } as unknown as Definition,
});

const load = (name: string, signal?: AbortSignal) => requestWithHeaders<Api["Schedule"]>("GET", `/v1/schedules/${name}`, { signal });
const draftOf = ([schedule, headers]: Loaded): Draft => ({ name: `${schedule.namespace}/${schedule.name}`, etag: headers.get("ETag"), definition: definitionOf(schedule) });

export function ScheduleEditor({ name, onClose }: { name?: string; onClose: () => void }) {
  const stored = useLoad(name ?? "", async (signal) => (name ? draftOf(await load(name, signal)) : newDraft()));
  return (
    <Dialog title={name ? `Edit ${name}` : "New schedule"} kind="side" onClose={onClose}>
      <Show of={stored}>{(draft) => <Editor stored={draft} onClose={onClose} />}</Show>
    </Dialog>
  );
}

function Editor({ stored, onClose }: { stored: Draft; onClose: () => void }) {
  const [draft, setDraft] = useState(() => unsaved.get(stored.name) ?? stored);
  const [isRestored, setRestored] = useState(draft !== stored);
  const [view, setView] = useState<"form" | "json">("form");
  const [errors, setErrors] = useState<Api["FieldError"][]>([]);
  const [conflict, setConflict] = useState<Loaded>();
  const [isJson, setJson] = useState(true);
  const isNew = draft.etag === null;

  const latest = useRef(draft);
  latest.current = draft;
  /** The version without unsaved changes. */
  const base = useRef(stored);
  useEffect(
    () => () => {
      const isChanged = JSON.stringify(latest.current) !== JSON.stringify(base.current);
      isChanged ? unsaved.set(stored.name, latest.current) : unsaved.delete(stored.name);
    },
    [],
  );
  const close = () => {
    base.current = latest.current;
    onClose();
  };

  const { specs, exclude, start_at, end_at } = draft.definition;
  const rules = useDebounced(JSON.stringify({ specs, exclude, start_at, end_at }));
  const preview = useLoad(rules, (signal) => send<Api["Preview"]>("POST", "/v1/preview", { body: JSON.parse(rules), signal }));
  const lastPreview = useLast(preview.data);

  const save = async (etag = draft.etag) => {
    const headers: Record<string, string> = etag === null ? { "If-None-Match": "*" } : { "If-Match": etag };
    if (isRounded(draft.definition.payload)) return setErrors([{ pointer: "/payload", detail: "this browser would round a number of the payload", hint: "use a newer one, or the command line" }]);
    setErrors([]);
    try {
      const { namespace, name, status } = await send<Api["Schedule"]>("PUT", `/v1/schedules/${pathOf(draft.name)}`, { body: draft.definition, headers });
      toast(`Saved ${namespace}/${name}. ${status.text}`, "info", scheduleHref(`${namespace}/${name}`));
      close();
      if (isNew) go(["schedules", namespace, name]);
    } catch (error) {
      if (!(error instanceof ApiError)) throw error;
      if (error.status === 412) setConflict(await load(draft.name));
      else if (error.code === "already_exists") setErrors([{ pointer: "/name", detail: "a schedule with this name exists", hint: "use another name" }]);
      else if (error.errors.length > 0) setErrors(error.errors);
      else throw error;
    }
  };

  const form = useRef<HTMLFormElement>(null);
  const isRejected = errors.length > 0;
  useEffect(() => {
    if (isRejected) form.current?.querySelector<HTMLElement>("[aria-invalid=true]")?.focus();
  }, [isRejected]);

  const change = (definition: Definition, pointer: string) => {
    setDraft({ ...draft, definition });
    setErrors(errors.filter((error) => pointer && !error.pointer.startsWith(pointer)));
  };
  const start = (from: Draft) => {
    base.current = from;
    setDraft(from);
    setErrors([]);
    setConflict(undefined);
    setRestored(false);
  };
  const found = [...errors, ...(preview.error?.errors ?? []).filter(({ pointer }) => !errors.some((error) => error.pointer === pointer))];
  return (
    <form ref={form} class="editor" onSubmit={(event) => event.preventDefault()}>
      {isRestored && (
        <p class="notice">
          These are your unsaved changes.
          <Button onClick={() => start(stored)}>Discard them</Button>
        </p>
      )}
      <Choices
        label="View"
        value={view}
        choices={[
          { value: "form", label: "Form" },
          { value: "json", label: "JSON" },
        ]}
        onChange={(view) => (setView(view), setJson(true))}
      />
      {view === "form" ? (
        <EditorForm
          name={draft.name}
          onName={isNew ? (name) => (setDraft({ ...draft, name }), setErrors(errors.filter(({ pointer }) => pointer !== "/name"))) : undefined}
          definition={draft.definition}
          onChange={change}
          errors={found}
          preview={preview.error ? undefined : lastPreview}
        />
      ) : (
        <JsonView definition={draft.definition} onChange={(definition) => change(definition, "")} onProblem={(problem) => setJson(!problem)} errors={found} />
      )}
      <footer>
        {conflict && (
          <div class="notice failed" role="alert">
            <span>
              Not saved: this schedule was changed meanwhile. It has revision {conflict[0].revision}, by {conflict[0].updated_by}, <Ago at={conflict[0].updated_at} />.
            </span>
            <Button onClick={() => start(draftOf(conflict))}>Use the stored version</Button>
            <Button kind="danger" action={() => save(conflict[1].get("ETag"))}>
              Replace it with mine
            </Button>
          </div>
        )}
        <Button onClick={close}>Cancel</Button>
        <Button kind="primary" type="submit" needs="write" disabled={!isJson || !draft.name} action={() => save()}>
          {isNew ? "Create" : "Save"}
        </Button>
      </footer>
    </form>
  );
}

/** A name without a namespace is in `default`. */
const pathOf = (name: string) => (name.includes("/") ? name : `default/${name}`).split("/").map(encodeURIComponent).join("/");

interface JsonViewProps {
  definition: Definition;
  onChange: (definition: Definition) => void;
  /** Called with an empty text when the JSON is correct again. */
  onProblem: (problem: string) => void;
  errors: Api["FieldError"][];
}

function JsonView({ definition, onChange, onProblem, errors }: JsonViewProps) {
  const [text, setText] = useState(() => JSON.stringify(definition, null, 2));
  const [problem, setProblem] = useState("");
  const edit = (text: string) => {
    let problem = "";
    try {
      const parsed = parse(text);
      if (Array.isArray(parsed?.specs) && parsed.target) onChange(parsed);
      else problem = 'The definition needs "specs" and "target".';
    } catch (error) {
      problem = (error as Error).message;
    }
    setText(text);
    setProblem(problem);
    onProblem(problem);
  };
  return (
    <>
      <div class="json-head">
        <span class="muted">The whole definition. Fields that are left out have their defaults.</span>
        <CopyButton label="Copy as YAML" text={() => toYaml(definition)}>Copy as YAML</CopyButton>
      </div>
      <textarea class="mono json" aria-label="Definition as JSON" spellcheck={false} rows={Math.min(32, text.split("\n").length + 2)} value={text} onInput={(event) => edit(event.currentTarget.value)} />
      {(problem || errors.length > 0) && (
        <ul class="failed" role="alert">
          {problem && <li>{problem}</li>}
          {errors.map((error) => (
            <li key={error.pointer}>
              <code>{error.pointer || "/"}</code> {sentence(error)}
            </li>
          ))}
        </ul>
      )}
    </>
  );
}
