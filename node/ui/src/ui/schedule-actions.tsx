/** The actions on a schedule, with their dialogs. Lists and the page of the schedule share them. */

import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { type Api, ApiError, get, getPages, send } from "../api/client";
import { nameOf } from "../api/names";
import { curl, definitionOf, scheduleYaml } from "../copy-as";
import { Check } from "../form/fields";
import { FormDialog, invalid } from "../form/form";
import { Payload } from "../form/payload";
import { firstOf, fromInput, plural, spoken, toInput, zoneLabel } from "../format";
import { useLoad } from "../load";
import { firingHref, go, path, scheduleHref } from "../router";
import { hasHidden, now } from "../state";
import { BackfillDialog } from "./backfill-dialog";
import { Choices, copyText, Field } from "./controls";
import { ScheduleEditor } from "./editor";
import { canDismiss } from "./health";
import { Confirm, type MenuItem } from "./overlays";
import { toast } from "./toasts";
import { waitingFirings } from "./waiting";

type Schedule = Api["Schedule"];
interface ActionProps {
  schedule: Schedule;
  onClose: () => void;
}
type ActionDialog = (props: ActionProps) => JSX.Element | null;

const pathOf = (schedule: Schedule) => `/v1/schedules/${nameOf(schedule)}`;

export interface ScheduleActions {
  /** All actions, for a menu. */
  items: (schedule: Schedule) => MenuItem[];
  run: (schedule: Schedule) => void;
  /** Pauses the schedule, or resumes it if it is paused. */
  pause: (schedule: Schedule) => void;
  edit: (schedule: Schedule) => void;
  dismiss: (schedule: Schedule) => void;
  /** Must be a part of the page. */
  dialogs: JSX.Element | null;
}

/** Calls `onChange` when a dialog has closed. */
export function useScheduleActions(onChange?: () => unknown): ScheduleActions {
  const [open, setOpen] = useState<[ActionDialog, Schedule]>();
  const show = (dialog: ActionDialog) => (schedule: Schedule) => setOpen([dialog, schedule]);
  const [Dialog, schedule] = open ?? [];
  const close = () => {
    setOpen(undefined);
    onChange?.();
  };

  const run = show(Run);
  const dismiss = show(Dismiss);
  const pause = (schedule: Schedule) => show(isStopped(schedule) ? Resume : Pause)(schedule);
  const edit = show(({ schedule, onClose }) => <ScheduleEditor name={nameOf(schedule)} onClose={onClose} />);

  const items = (schedule: Schedule): MenuItem[] => [
    { label: "Run now", icon: "play", needs: "operate", onSelect: () => run(schedule) },
    {
      label: isStopped(schedule) ? "Resume" : "Pause",
      icon: isStopped(schedule) ? "play" : "pause",
      needs: "operate",
      onSelect: () => pause(schedule),
    },
    ...(canDismiss(schedule)
      ? [{ label: "Dismiss", icon: "close", needs: "operate", onSelect: () => dismiss(schedule) } as const]
      : []),
    { label: "Edit", icon: "edit", needs: "write", onSelect: () => edit(schedule) },
    { label: "Duplicate", icon: "plus", needs: "write", onSelect: () => show(Duplicate)(schedule) },
    {
      label: "Backfill",
      icon: "refresh",
      needs: "operate",
      onSelect: () =>
        show(({ schedule, onClose }) => <BackfillDialog schedule={nameOf(schedule)} onClose={onClose} />)(schedule),
    },
    { label: "Audit", icon: "search", onSelect: () => go(["audit"], { schedule: nameOf(schedule) }) },
    copyItem("Copy as YAML", schedule, () => scheduleYaml(schedule)),
    copyItem("Copy as curl", schedule, () => curl("PUT", pathOf(schedule), definitionOf(schedule))),
    copyItem("Copy as CLI", schedule, () => `campanile schedule apply -f - <<'END'\n${scheduleYaml(schedule)}\nEND`),
    { label: "Delete", icon: "trash", danger: true, needs: "write", onSelect: () => show(Delete)(schedule) },
  ];
  return {
    items,
    run,
    pause,
    edit,
    dismiss,
    dialogs: Dialog && schedule ? <Dialog schedule={schedule} onClose={close} /> : null,
  };
}

/** A copy with hidden values would be incomplete, so it needs the scope that shows them. */
function copyItem(label: string, schedule: Schedule, text: () => string): MenuItem {
  return { label, icon: "copy", needs: hasHidden(schedule) ? "write" : undefined, onSelect: () => copyText(text()) };
}

/** Returns true if the schedule is paused, or cannot be evaluated. */
export const isStopped = ({ status }: Schedule) => status.state === "paused" || status.state === "errored";

/** Returns true if the overlap policy has rejected a trigger. */
export const isOverlap = (error: unknown) => error instanceof ApiError && error.code === "overlap";

function Run({ schedule, onClose }: ActionProps) {
  const [name, { ping }] = [nameOf(schedule), schedule.target];
  const [hasOverlap, setOverlap] = useState(false);
  const run = async ({ payload, both }: { payload?: unknown; both?: boolean }) => {
    const isSame = JSON.stringify(payload) === JSON.stringify(schedule.payload);
    const body = { payload: isSame ? undefined : payload, overlap: both ? "allow" : undefined };
    try {
      const { id } = await send<Api["Firing"]>("POST", `${pathOf(schedule)}/trigger`, { body });
      toast(ping ? `Waiting for a ping from ${name}` : `Started ${name}`, "info", firingHref(id));
    } catch (error) {
      if (!isOverlap(error)) throw error;
      setOverlap(true);
      throw invalid("/both", "nothing was started, because another run is still active");
    }
  };
  return (
    <FormDialog
      title={ping ? `Expect a ping from ${name}` : `Run ${name} now`}
      initial={{ payload: schedule.payload }}
      confirm={ping ? "Expect a ping" : "Run now"}
      action={run}
      onClose={onClose}
    >
      {ping ? (
        <p>
          This job runs elsewhere, so you must start it there. A new firing waits for its ping, and fails if none
          arrives within {spoken(ping.grace ?? "1h")}.
        </p>
      ) : (
        <Payload
          at="/payload"
          label="Payload"
          hint="Applies only to this run. Leave it empty to use the payload of the schedule."
        />
      )}
      {hasOverlap && <Check at="/both" label="Run both at the same time." />}
    </FormDialog>
  );
}

function Duplicate({ schedule, onClose }: ActionProps) {
  // An application deletes the schedules with its label that it does not declare.
  const { application: _, ...labels } = schedule.labels ?? {};
  return (
    <ScheduleEditor
      template={{ ...definitionOf(schedule), labels, name: `${nameOf(schedule)}-copy` }}
      original={nameOf(schedule)}
      onClose={onClose}
    />
  );
}

const HOUR = 3_600_000;
const PAUSES = [
  { value: "", label: "Until resumed" },
  { value: "1", label: "1 h" },
  { value: "24", label: "24 h" },
  { value: "168", label: "7 d" },
  { value: "at", label: "Until …" },
];

const FOR_WAITING = [
  { value: "run", label: "Let them run" },
  { value: "hold", label: "Hold until resumed" },
  { value: "cancel", label: "Cancel them" },
];

/** The note and the end of a pause, and what it does with firings that wait. `until` is `null` if a user must end it. */
type PauseChoice = Pick<Api["PauseRequest"], "note" | "until" | "waiting">;
export const NO_CHOICE: PauseChoice = { note: "", until: null };

/** The fields of a pause. Also for the pause of several schedules. `waiting` is the number of firings that have not started. */
export function PauseFields({ waiting, onChange }: { waiting: number; onChange: (choice: PauseChoice) => void }) {
  const [fields, setFields] = useState(() => ({
    note: "",
    length: "",
    at: toInput(now.peek() + 24 * HOUR),
    action: "run",
  }));
  const change = (changed: Partial<typeof fields>) => {
    const { note, length, at, action } = { ...fields, ...changed };
    setFields({ note, length, at, action });
    const end = length === "at" ? fromInput(at) : length ? Date.now() + Number(length) * HOUR : null;
    onChange({
      note,
      until: end === null ? null : new Date(end).toISOString(),
      waiting: action === "run" ? undefined : (action as PauseChoice["waiting"]),
    });
  };
  return (
    <>
      <Field label="Reason" hint="Shown on the page of the schedule.">
        {(ids) => (
          <input
            {...ids}
            value={fields.note}
            maxLength={1_000}
            onInput={(event) => change({ note: event.currentTarget.value })}
          />
        )}
      </Field>
      <Choices
        label="End of the pause"
        value={fields.length}
        choices={PAUSES}
        onChange={(length) => change({ length })}
      />
      {fields.length === "at" && (
        <Field label={`Resume at (${zoneLabel()})`}>
          {(ids) => (
            <input
              {...ids}
              type="datetime-local"
              value={fields.at}
              onInput={(event) => change({ at: event.currentTarget.value })}
            />
          )}
        </Field>
      )}
      {(waiting > 0 || fields.action !== "run") && (
        <>
          <p>
            <strong>{plural(waiting, "firing is", "firings are")} waiting to start.</strong>
          </p>
          <Choices
            label="Waiting firings"
            value={fields.action}
            choices={FOR_WAITING}
            onChange={(action) => change({ action })}
          />
        </>
      )}
    </>
  );
}

function Pause({ schedule, onClose }: ActionProps) {
  const [choice, setChoice] = useState(NO_CHOICE);
  const pause = async () => {
    await send("POST", `${pathOf(schedule)}/pause`, { body: choice });
    toast(`Paused ${nameOf(schedule)}`, "info", scheduleHref(nameOf(schedule)));
  };
  return (
    <Confirm title={`Pause ${nameOf(schedule)}`} confirm="Pause" action={pause} onClose={onClose}>
      <p class="muted">
        Recurring runs that are due during the pause are skipped, unless all missed runs are caught up. Active runs
        continue.
      </p>
      <PauseFields waiting={waitingFirings(schedule)} onChange={setChoice} />
    </Confirm>
  );
}

function Resume({ schedule, onClose }: ActionProps) {
  const { catch_up: rule, specs } = schedule;
  const { held } = schedule.status;
  // The node decides, unless the user changes the checkbox.
  const [catchUp, setCatchUp] = useState<boolean>();
  const isOneOff = specs.length > 0 && specs.every((spec) => "at" in spec);
  const isExpected = rule?.window === "unlimited" && (isOneOff ? rule.mode !== "none" : rule.mode === "all");
  const resume = async () => {
    await send("POST", `${pathOf(schedule)}/resume`, { body: { catch_up: catchUp } });
    toast(`Resumed ${nameOf(schedule)}`, "info", scheduleHref(nameOf(schedule)));
  };
  return (
    <Confirm title={`Resume ${nameOf(schedule)}`} confirm="Resume" action={resume} onClose={onClose}>
      <p class="muted">The schedule continues with its next scheduled time.</p>
      {held ? <p>{plural(held, "held firing")} can start again.</p> : null}
      <label class="check">
        <input
          type="checkbox"
          checked={catchUp ?? isExpected}
          onChange={(event) => setCatchUp(event.currentTarget.checked)}
        />
        Also start the missed runs, as far as the catch-up rule allows
      </label>
    </Confirm>
  );
}

function Dismiss({ schedule, onClose }: ActionProps) {
  const name = nameOf(schedule);
  const dismiss = async () => {
    const { dismissed } = await send<Api["Dismissal"]>("POST", `${pathOf(schedule)}/dismiss`);
    toast(dismissed ? `Dismissed the failure of ${name}` : `${name} has no failure to dismiss`);
  };
  return (
    <Confirm title={`Dismiss the failure of ${name}?`} confirm="Dismiss" action={dismiss} onClose={onClose}>
      <p>
        Do this if the work was done by hand, or is not needed. Nothing runs, and the dead letters stay. The next
        failure makes the schedule unhealthy and sends an alert again.
      </p>
    </Confirm>
  );
}

/** The most pages of waiting firings in which timers are counted. */
const MAX_PAGES = 10;

/** Returns a sentence for each kind of pending work that the deletion of a schedule drops. */
async function loadLosses(schedule: Schedule, signal: AbortSignal): Promise<string[]> {
  const [{ status }, letters, waiting] = await Promise.all([
    // The items of a list have no dependents.
    get<Schedule>(pathOf(schedule), {}, signal),
    get<Api["Page_DeadLetter"]>("/v1/dead_letters", { schedule: nameOf(schedule), limit: 1 }, signal),
    getPages<Api["Firing"]>(`${pathOf(schedule)}/firings`, { state: "queued" }, signal, MAX_PAGES),
  ]);
  const timers = (status.timers ?? 0) + waiting.items.filter(({ timer }) => timer).length;
  const losses = [];
  if (timers > 0)
    losses.push(`This also cancels ${waiting.next_page_token ? "at least " : ""}${plural(timers, "timer")}.`);
  if (letters.items.length > 0) losses.push("This also discards its dead letters.");
  if (status.dependents?.length)
    losses.push(`Schedules that run after it do not start without it: ${firstOf(status.dependents)}.`);
  return losses;
}

function Delete({ schedule, onClose }: ActionProps) {
  const { data: losses, error } = useLoad(nameOf(schedule), (signal) => loadLosses(schedule, signal));
  const remove = async () => {
    await send("DELETE", pathOf(schedule));
    toast(`Deleted ${nameOf(schedule)}`);
    if (path.peek() === `/schedules/${nameOf(schedule)}`) go(["schedules"]);
  };
  if (!losses && !error) return null;
  return (
    <Confirm
      title={`Delete ${nameOf(schedule)}`}
      confirm="Delete"
      danger
      typed={nameOf(schedule)}
      action={remove}
      onClose={onClose}
    >
      <p>Firings that have not started are cancelled. The history stays in the ledger.</p>
      {(losses ?? [`It may have timers, dead letters or dependents. The check failed: ${error?.message}`]).map(
        (text) => (
          <p key={text} class="failed">
            {text}
          </p>
        ),
      )}
    </Confirm>
  );
}
