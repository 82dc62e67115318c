/** Freezes and silences: their dialog, and the notice on the pages that they concern. */

import { type Api, get, send } from "../api/client";
import { pathOf, qualified } from "../api/names";
import { Name, Radios, Row, Text, Time } from "../form/fields";
import { FormDialog, ifUnchanged, useForm } from "../form/form";
import { Pairs } from "../form/pairs";
import { NamespacePicker, SchedulePicker } from "../form/pickers";
import { firstOf, moment, plural, toInput, zoneLabel } from "../format";
import { useDebounced, useLoad } from "../load";
import { href } from "../router";
import { isBound, now, ownPrefix, user } from "../state";
import { Icon } from "./icons";
import { Notice } from "./layout";
import { toast } from "./toasts";

type Window = Api["Maintenance"];

export const MAINTENANCE = {
  freeze: {
    title: "Freezes",
    path: "/v1/freezes",
    about:
      "A freeze is a maintenance window in which the selected schedules start no runs. Runs that are due during it start late or are skipped.",
    ending: "Firings that were waiting for it can start.",
  },
  silence: {
    title: "Silences",
    path: "/v1/silences",
    about:
      "A silence mutes alerts while the schedules keep running. You are alerted to problems that remain when it ends.",
    ending: "You are alerted to problems that remain.",
  },
};
export type MaintenanceKind = keyof typeof MAINTENANCE;

const FIRST_LENGTH = 2 * 3_600_000;

/** `schedule shop/mail`, `namespace shop with tier=1`, or `all schedules`. */
export function selectionOf({ namespace, schedule, labels }: Api["MaintenanceRequest"]): string {
  if (schedule) return `schedule ${namespace}/${schedule}`;
  const pairs = Object.entries(labels ?? {}).map((pair) => pair.join("="));
  return `${namespace ? `namespace ${namespace}` : "all schedules"}${pairs.length > 0 ? ` with ${pairs.join(", ")}` : ""}`;
}

export const loadFreezes = async (signal: AbortSignal) =>
  (await get<Api["Page_Maintenance"]>("/v1/freezes", { limit: 1_000, consistency: "stale" }, signal)).items;

export function MaintenanceNotice({ kind, window }: { kind: MaintenanceKind; window: Window }) {
  const { name, note, from, until, state } = window;
  return (
    <Notice icon={kind === "freeze" ? "freeze" : "bell"} link={[href(["settings", "maintenance"]), "Maintenance"]}>
      <strong>
        {kind === "freeze" ? `Freeze ${name} holds` : `Silence ${name} mutes`} {selectionOf(window)}
        {state === "planned" && from && ` from ${moment(from, now.peek())}`} until {moment(until, now.peek())}{" "}
        {zoneLabel(until)}.
      </strong>{" "}
      {note}
    </Notice>
  );
}

/** A restore starts the cluster with the freeze `restore`. It has a banner instead of a notice. */
export const isRestoreHold = ({ name, state }: Window) => name === "restore" && state === "active";

export function RestoreBanner() {
  const { data: freezes } = useLoad("freezes", loadFreezes, 15_000);
  if (!freezes?.some(isRestoreHold)) return null;
  return (
    <div class="banner late" role="status">
      <Icon name="freeze" />
      <p>
        <strong>The cluster is held after a restore</strong> Jobs wait until an operator runs{" "}
        <code>campanile cluster release</code>.
      </p>
    </div>
  );
}

const SCOPES = { schedule: "One schedule", namespace: "A namespace", labels: "Labels", all: "All schedules" };
type Scope = keyof typeof SCOPES;

/** What a freeze does with its scheduled times, by the values of the parameter `freeze` of the preview. */
const RULES = { run_once: "Run once at the end", catch_up: "Use catch-up rule", skip: "Skip them" };
type Rule = keyof typeof RULES;
const RULE_FIELDS = { run_once: { run_once: true }, catch_up: { catch_up: true }, skip: { catch_up: false } };
const RULE_HINTS: Record<Rule, string> = {
  run_once:
    "Each held schedule runs at least once, whatever its catch-up window, unless it is set to skip missed runs.",
  catch_up: "Each schedule's catch-up rule applies at the end. By default, the latest missed run starts.",
  skip: "The runs are skipped, except for one-off jobs and schedules that catch up all missed runs, if their window is unlimited.",
};

/** The API selects all schedules if it gets no selection, so the form has its own field for that choice. */
type Draft = Partial<Window> & { scope?: Scope; rule?: Rule };

const hasLabels = ({ labels }: Draft) => Object.keys(labels ?? {}).length > 0;
const scopeOf = (item: Window): Scope =>
  item.schedule ? "schedule" : item.namespace ? "namespace" : hasLabels(item) ? "labels" : "all";
const ruleOf = (item: Window): Rule => (item.run_once ? "run_once" : item.catch_up ? "catch_up" : "skip");

/** Returns the selection and the time of a draft whose fields are valid. */
function windowOf({ scope, namespace, schedule, labels, from, until = "" }: Draft): Api["MaintenanceRequest"] {
  if (scope === "schedule") {
    const [owner, ...rest] = qualified(schedule ?? "", namespace || undefined).split("/");
    return { namespace: owner, schedule: rest.join("/"), from, until };
  }
  return {
    namespace: scope === "namespace" ? namespace : undefined,
    labels: scope === "all" ? undefined : labels,
    from,
    until,
  };
}

type Preview = Pick<Api["Upcoming"], "schedules" | "complete"> & Partial<Pick<Api["Upcoming"], "frozen">>;

/** Loads the selected schedules, and what becomes of their times in the part of the window that is still to come. */
function loadEffect(window: Api["MaintenanceRequest"], rule?: Rule, signal?: AbortSignal): Promise<Preview> {
  const { namespace, schedule, labels, from, until } = window;
  if (schedule) {
    return get(pathOf(`${namespace}/${schedule}`), {}, signal).then(
      () => ({ schedules: 1, complete: true }),
      (error) => {
        if (error.code !== "not_found") throw error;
        return { schedules: 0, complete: true };
      },
    );
  }
  const label = Object.entries(labels ?? {}).map((pair) => pair.join("="));
  const start = from && Date.parse(from) > Date.now() ? from : undefined;
  return get<Api["Upcoming"]>("/v1/upcoming", { namespace, label, from: start, to: until, freeze: rule }, signal);
}

function effectText(kind: MaintenanceKind, { schedules, frozen }: Preview) {
  if (schedules === 0) return "No schedule matches. Check what it applies to.";
  if (kind === "silence") return `Mutes ${plural(schedules, "schedule")}.`;
  const sum = (outcome: "late" | "skipped") => (frozen ?? []).reduce((all, times) => all + times[outcome], 0);
  const outcomes = [
    sum("late") > 0 && plural(sum("late"), "run starts late", "runs start late"),
    sum("skipped") > 0 && plural(sum("skipped"), "run is skipped", "runs are skipped"),
  ];
  return `${[`Holds ${plural(schedules, "schedule")}`, ...outcomes.filter(Boolean)].join(", ")}.`;
}

interface MaintenanceDialogProps {
  kind: MaintenanceKind;
  /** The one to change. Without it, the dialog creates one. */
  item?: Window;
  loadStored?: () => Promise<Window | undefined>;
  /** The namespace that a new one selects. */
  namespace?: string;
  onSaved?: () => Promise<unknown>;
  onClose: () => void;
}

const draftOf = (kind: MaintenanceKind, item: Window): Draft => ({
  ...item,
  schedule: item.schedule && `${item.namespace}/${item.schedule}`,
  scope: scopeOf(item),
  rule: kind === "freeze" ? ruleOf(item) : undefined,
});

function firstDraft(kind: MaintenanceKind, given: string | undefined): Draft {
  const namespace = given ?? user.peek()?.namespaces[0];
  return {
    name: given ? `${given}.${toInput(now.peek()).replace("T", "-").replace(":", "")}` : ownPrefix(),
    scope: namespace ? "namespace" : undefined,
    namespace,
    until: new Date(Math.ceil((now.peek() + FIRST_LENGTH) / 60_000) * 60_000).toISOString(),
    rule: kind === "freeze" ? "run_once" : undefined,
  };
}

export function MaintenanceDialog({ kind, item, loadStored, namespace, onSaved, onClose }: MaintenanceDialogProps) {
  const { path, about } = MAINTENANCE[kind];
  const save = async (draft: Draft) => {
    const window = windowOf(draft);
    const { name = "", note, rule } = draft;
    const body = { ...window, note, ...(rule && RULE_FIELDS[rule]) };
    await send("PUT", `${path}/${encodeURIComponent(name)}`, { body, headers: ifUnchanged(draft.etag) });
    const effect = await loadEffect(window, rule).catch(() => undefined);
    const text = `Saved ${kind} ${draft.name}. ${effect ? effectText(kind, effect) : ""}`;
    toast(text, effect?.schedules === 0 ? "error" : "info");
    await onSaved?.();
  };
  return (
    <FormDialog
      title={item ? `Edit ${item.name}` : `New ${kind}`}
      initial={item ? draftOf(kind, item) : firstDraft(kind, namespace)}
      loadStored={loadStored && (() => loadStored().then((stored) => stored && draftOf(kind, stored)))}
      confirm="Save"
      action={save}
      onClose={onClose}
    >
      <p class="muted">{about}</p>
      {!item && <Name at="/name" label="Name" required />}
      <Text at="/note" label="Reason" />
      <Selection kind={kind} />
      <Row>
        <Time at="/from" label="From" hint="Leave empty to start now." />
        <Time at="/until" label="Until" required />
      </Row>
      {kind === "freeze" && <Ending />}
      <Effect kind={kind} isActive={item?.state === "active"} />
    </FormDialog>
  );
}

function Selection({ kind }: { kind: MaintenanceKind }) {
  const scope = useForm().get<Scope>("/scope");
  const { schedule, namespace, ...wide } = SCOPES;
  // A team's token cannot select beyond its namespaces.
  const options = { ...(kind === "silence" && { schedule }), namespace, ...(!isBound() && wide) };
  return (
    <>
      <Radios at="/scope" label="Applies to" options={options} />
      {scope === "namespace" && <NamespacePicker at="/namespace" label="Namespace" required />}
      {scope === "schedule" && <SchedulePicker at="/schedule" label="Schedule" required />}
      {(scope === "namespace" || scope === "labels") && (
        <Pairs at="/labels" label="Only schedules with these labels" unit="label" required={scope === "labels"} />
      )}
    </>
  );
}

function Ending() {
  const hint = RULE_HINTS[useForm().get<Rule>("/rule") ?? "run_once"];
  return <Radios at="/rule" label="Runs that are due during the freeze" hint={hint} options={RULES} />;
}

/** What the draft would do. */
function Effect({ kind, isActive }: { kind: MaintenanceKind; isActive: boolean }) {
  const { value, flaws } = useForm();
  const draft = value as Draft;
  const wanted = flaws.length > 0 ? "" : JSON.stringify({ window: windowOf(draft), rule: draft.rule });
  const key = useDebounced(wanted);
  const { data, error } = useLoad(key, async (signal) => {
    if (!key) return undefined;
    const { window, rule } = JSON.parse(key);
    return loadEffect(window, rule, signal);
  });
  if (!wanted) return null;
  const isCurrent = key === wanted;
  const text = error ? `The effect is not known: ${error.message}` : data && effectText(kind, data);
  return (
    <div class={`notice effect ${isCurrent && (error || data?.schedules === 0) ? "failed" : ""}`} role="status">
      <strong>{(isCurrent && text) || "Counting …"}</strong>
      {isCurrent && data && kind === "freeze" && <Outcomes of={data} isActive={isActive} />}
    </div>
  );
}

/** Names the schedules that run late, and those that lose runs. */
function Outcomes({ of: { frozen, complete }, isActive }: { of: Preview; isActive: boolean }) {
  // A schedule that does not run at all matters more than one that loses some of many runs.
  const sorted = (frozen ?? []).toSorted((one, other) => one.late - other.late || one.skipped - other.skipped);
  const line = (title: string, outcome: "late" | "skipped") => {
    const names = sorted
      .filter((times) => times[outcome] > 0)
      .map((times) => (times[outcome] > 1 ? `${times.schedule} (${plural(times[outcome], "run")})` : times.schedule));
    return names.length > 0 && <p>{`${title}: ${firstOf(names)}`}</p>;
  };
  return (
    <>
      {line("Late, at the end", "late")}
      {line("Skipped", "skipped")}
      {isActive && <p>This leaves out the runs that were due before now.</p>}
      {!complete && <p>With so many runs, this preview may be incomplete.</p>}
    </>
  );
}
