/** The dialog that creates or edits a schedule, in a form or as JSON. An edit sends only the fields that have changed. */

import { useEffect, useLayoutEffect, useRef, useState } from "preact/hooks";
import { type Api, ApiError, requestWithHeaders, send } from "../api/client";
import { isRounded, parse } from "../api/json";
import { nameOf, pathOf, qualified } from "../api/names";
import { patchOf } from "../api/patch";
import { definitionOf, toYaml } from "../copy-as";
import { tidyPolicies, withoutDefaults, withWholeRules } from "../editor/defaults";
import { DefinitionFields } from "../editor/fields";
import { firstSpec, Preview } from "../editor/times";
import { Group } from "../form/fields";
import { Flaw, Form, invalid, ONLY_NEW, useForm, useFormState } from "../form/form";
import { capitalize, choicesOf, ownZone } from "../format";
import { useDebounced, useLast, useLoad } from "../load";
import { go, scheduleHref } from "../router";
import { user } from "../state";
import { Boundary } from "./boundary";
import { Button, Choices, CopyButton } from "./controls";
import { Ago, Show } from "./layout";
import { Dialog } from "./overlays";
import { tidyChannels } from "./recipients";
import { toast } from "./toasts";
import "../styles/editor.css";

/** The name and the definition. */
export type Draft = Partial<Api["ScheduleDefinition"]> & { name: string };
type Loaded = [Api["Schedule"], Headers];

/** The version that the user's changes are based on. `etag` is `null` for a new schedule. */
interface Base {
  draft: Draft;
  etag: string | null;
}

/** Unsaved changes of closed dialogs, by the name with which they were opened. */
const unsaved = new Map<string, { base: Base; draft: Draft }>();

const load = (name: string, signal?: AbortSignal) =>
  requestWithHeaders<Api["Schedule"]>("GET", pathOf(name), { signal });

/** Leaves out `paused`, because an edit does not end a pause. */
async function baseOf([schedule, headers]: Loaded, signal?: AbortSignal): Promise<Base> {
  const { paused: _, ...definition } = await withoutDefaults(nameOf(schedule), definitionOf(schedule), signal);
  return { draft: { name: nameOf(schedule), ...definition }, etag: headers.get("ETag") };
}

interface ScheduleEditorProps {
  /** The schedule to edit. Without it, the dialog creates one. */
  name?: string;
  /** The first values of a new schedule. */
  template?: Draft;
  /** The schedule of which `template` is a copy. */
  original?: string;
  onClose: () => void;
}

export function ScheduleEditor({ name, template, original, onClose }: ScheduleEditorProps) {
  const stored = useLoad<Base>(name ?? "", async (signal) => {
    if (name) return baseOf(await load(name, signal), signal);
    const [own] = user.peek()?.namespaces ?? [];
    const draft =
      template ??
      ({ name: own ? `${own}/` : "", specs: [firstSpec()], target: { command: { run: "" } } } as unknown as Draft);
    if (!original) return { draft, etag: null };
    const { name: copy, ...definition } = draft;
    return { draft: { name: copy, ...(await withoutDefaults(original, definition, signal)) }, etag: null };
  });
  return (
    <Dialog title={name ? `Edit ${name}` : "New schedule"} kind="side" onClose={onClose}>
      <Show of={stored}>{(base) => <Editor stored={base} onClose={onClose} />}</Show>
    </Dialog>
  );
}

function Editor({ stored, onClose }: { stored: Base; onClose: () => void }) {
  const key = `${stored.etag === null} ${stored.draft.name}`;
  const [restored, setRestored] = useState(unsaved.get(key));
  const [base, setBase] = useState(restored?.base ?? stored);
  const form = useFormState(restored?.draft ?? stored.draft);
  const [view, setView] = useState<"form" | "json">("form");
  const [conflict, setConflict] = useState<Loaded>();
  /** Fields keep what was typed, so they are created again when the whole draft is replaced. */
  const [starts, setStarts] = useState(0);
  const isNew = base.etag === null;
  const edited = { ...tidyPolicies(form.value, base.draft) };
  // The JSON view shows every field, so nothing is dropped there.
  if (view === "form" && edited.notify) edited.notify = tidyChannels(edited.notify);
  const { name, ...definition } = edited;
  const patch = withWholeRules(patchOf(base.draft, edited, ["payload"]), edited);
  const isChanged = Object.keys(patch).length > 0;

  const kept = useRef<typeof restored>(undefined);
  const isClosed = useRef(false);
  kept.current = isChanged ? { base, draft: form.value } : undefined;
  useEffect(
    () => () => void (kept.current && !isClosed.current ? unsaved.set(key, kept.current) : unsaved.delete(key)),
    [],
  );
  const close = () => {
    isClosed.current = true;
    onClose();
  };

  useLayoutEffect(
    () => form.root.current?.querySelector<HTMLElement>("input:not([type=radio]), textarea")?.focus(),
    [],
  );

  const { specs, exclude, if_excluded, start_at, end_at } = definition;
  const rules = useDebounced(JSON.stringify({ specs, exclude, if_excluded, start_at, end_at, count: 3 }));
  const preview = useLoad(rules, async (signal) => {
    const body = JSON.parse(rules);
    return { ...(await send<Api["Preview"]>("POST", "/v1/preview", { body, signal })), zone: ownZone(body) };
  });
  const lastPreview = useLast(preview.data);
  // The other view would not have a text that is no value yet.
  const isTyping = form.flaws.some((state) => state !== "empty");
  const changeView = (to: typeof view) => (isTyping ? void form.submit(async () => {}) : setView(to));

  const write = async (etag: string | null) => {
    if (!name) throw invalid("/name", "the name is missing", "enter a name such as billing/invoice-run");
    if (isRounded(isNew ? definition.payload : patch.payload))
      throw invalid(
        "/payload",
        "this browser would round a number of the payload",
        "use a newer browser, or the command line",
      );
    const path = pathOf(qualified(name));
    if (etag === null) return send<Api["Schedule"]>("PUT", path, { body: definition, headers: ONLY_NEW });
    return send<Api["Schedule"]>("PATCH", path, {
      body: patch,
      query: { payload: "payload" in patch ? "replace" : null },
      headers: { "If-Match": etag },
    });
  };
  const save = (etag = base.etag) =>
    form.submit(async () => {
      if (!isNew && !isChanged) return close();
      try {
        const saved = await write(etag);
        toast(`Saved ${nameOf(saved)}. ${saved.status.text}`, "info", scheduleHref(nameOf(saved)));
        for (const { message } of saved.status.queue_warnings ?? []) toast(capitalize(message));
        close();
        if (isNew) go(["schedules", saved.namespace, saved.name]);
      } catch (error) {
        if (!(error instanceof ApiError)) throw error;
        if (error.status === 412 && !isNew) return setConflict(await load(name));
        // One field has the namespace and the name.
        for (const one of error.errors) if (one.pointer === "/namespace") one.pointer = "/name";
        throw error;
      }
    });
  const start = (from: Base) => {
    setBase(from);
    form.set("", from.draft);
    setConflict(undefined);
    setRestored(undefined);
    setStarts(starts + 1);
  };

  const early = (preview.error?.errors ?? []).filter(
    ({ pointer }) => !form.errors.some((error) => error.pointer === pointer),
  );
  const application = !isNew && base.draft.labels?.application;
  const footer = (
    <>
      {conflict && (
        <div class="notice failed" role="alert">
          <span>
            Not saved: this schedule changed while you were editing it. It is now at revision {conflict[0].revision},
            saved by {conflict[0].updated_by}, <Ago at={conflict[0].updated_at} />.
          </span>
          <Button action={async () => start(await baseOf(conflict))}>Use the stored version</Button>
          <Button action={() => save(conflict[1].get("ETag"))}>Apply my changes to it</Button>
        </div>
      )}
      <Choices label="View" value={view} choices={choicesOf({ form: "Form", json: "JSON" })} onChange={changeView} />
      <Button onClick={close}>Cancel</Button>
      <Button kind="primary" type="submit" needs="write" action={() => save()}>
        {isNew ? "Create" : "Save"}
      </Button>
    </>
  );
  return (
    <Form state={{ ...form, errors: [...form.errors, ...early] }} footer={footer}>
      {restored && (
        <p class="notice">
          These are your unsaved changes.
          <Button onClick={() => start(stored)}>Discard them</Button>
        </p>
      )}
      {application && (
        <p class="notice">
          The application {application} manages this schedule, and overwrites your edits when it next starts.
        </p>
      )}
      <Boundary key={`${view} ${starts}`}>
        {view === "form" ? (
          <DefinitionFields isNew={isNew} preview={!preview.error && lastPreview && <Preview {...lastPreview} />} />
        ) : (
          <JsonView isNew={isNew} />
        )}
      </Boundary>
    </Form>
  );
}

/** Returns the draft that a text means, or a `Flaw`. A stored schedule has a `name` that must stay. */
function parseDraft(text: string, name?: string): Draft | Flaw {
  try {
    const draft = { name, ...parse(text) };
    if (typeof draft.name !== "string" || !Array.isArray(draft.specs) || !draft.target)
      throw new Error('The definition needs "name", "specs" and "target".');
    if ("namespace" in draft) throw new Error('The namespace is a part of "name", such as "shop/backup".');
    if (name && draft.name !== name) throw new Error("To change the name, use Rename in the menu of the schedule.");
    if (name && draft.paused !== undefined) throw new Error('Use Pause or Resume instead of "paused".');
    return draft;
  } catch (error) {
    return new Flaw("invalid", (error as Error).message);
  }
}

function JsonView({ isNew }: { isNew: boolean }) {
  const { value, set } = useForm();
  const { name, ...definition } = value as Draft;
  const [{ text, flaw }, setInput] = useState<{ text: string; flaw?: Flaw }>({ text: JSON.stringify(value, null, 2) });
  const edit = (text: string) => {
    const draft = parseDraft(text, isNew ? undefined : name);
    if (draft instanceof Flaw) return setInput({ text, flaw: draft });
    setInput({ text });
    set("", draft);
  };
  return (
    <Group at="/name" label="Definition" hint="Fields that are left out have their defaults." flaw={flaw}>
      <CopyButton label="Copy as YAML" text={() => toYaml(definition)}>
        Copy as YAML
      </CopyButton>
      <textarea
        class="mono json"
        aria-label="Definition as JSON"
        spellcheck={false}
        rows={Math.min(32, text.split("\n").length + 2)}
        value={text}
        onInput={(event) => edit(event.currentTarget.value)}
      />
    </Group>
  );
}
