/** The actions on a schedule, with their dialogs. Lists and the page of the schedule share them. */

import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { type Api, ApiError, get, getPages, send } from "../api/client";
import { nameOf } from "../api/names";
import { curl, definitionOf, scheduleYaml } from "../copy-as";
import { Check, Name, Radios, Text, Time, YesOrNo } from "../form/fields";
import { Confirm, FormDialog, invalid, useForm } from "../form/form";
import { Payload } from "../form/payload";
import { firstOf, plural, spoken } from "../format";
import { useLoad } from "../load";
import { firingHref, go, path, scheduleHref } from "../router";
import { hasHidden } from "../state";
import { BackfillDialog } from "./backfill-dialog";
import { copyText } from "./controls";
import { ScheduleEditor } from "./editor";
import { canDismiss } from "./health";
import type { MenuItem } from "./overlays";
import { toast } from "./toasts";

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
    { label: "Rename", icon: "edit", needs: "write", onSelect: () => show(Rename)(schedule) },
    {
      label: "Backfill",
      icon: "refresh",
      needs: "operate",
      disabled: schedule.specs.every((spec) => "fixed_delay" in spec),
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
      const { id, state, reason } = await send<Api["Firing"]>("POST", `${pathOf(schedule)}/trigger`, { body });
      const started =
        state === "waiting" && reason ? `The run of ${name} ${reason.replace(/^it /, "")}` : `Started ${name}`;
      toast(ping ? `Waiting for a ping from ${name}` : started, "info", firingHref(id));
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

function Rename({ schedule, onClose }: ActionProps) {
  const { namespace, name: former } = schedule;
  const rename = async ({ name }: { name: string }) => {
    // Unlike the schedule, its revision does not have a user's pause as a part of the definition.
    const { items } = await get<Api["Page_Revision"]>(`${pathOf(schedule)}/revisions`, { limit: 1 });
    const schedules = [{ ...items[0]?.definition, namespace, name, formerly: [former] }];
    const apply = (dry_run: boolean) =>
      send<Api["ApplyResponse"]>("POST", "/v1/apply", { body: { schedules, dry_run } });
    const { renamed } = await apply(true).catch((error: ApiError) => {
      throw error.errors[0] ? invalid("/name", error.errors[0].detail) : error;
    });
    // The request would otherwise replace the schedule that has this name.
    if (!renamed) throw invalid("/name", "a schedule with this name exists already");
    await apply(false);
    toast(`Renamed ${nameOf(schedule)} to ${namespace}/${name}`);
    if (path.peek() === `/schedules/${nameOf(schedule)}`) go(["schedules", namespace, name]);
  };
  return (
    <FormDialog
      title={`Rename ${nameOf(schedule)}`}
      initial={{ name: former }}
      confirm="Rename"
      action={rename}
      onClose={onClose}
    >
      <Name at="/name" label="Name" required hint="It keeps its namespace, history, pause and timers." />
    </FormDialog>
  );
}

const PAUSES = { open: "Until resumed", "1h": "1 h", "24h": "24 h", "168h": "7 d", at: "Until …" };
const FOR_WAITING = {
  auto: "Skip recurring runs, hold the rest",
  hold: "Hold until resumed",
  run: "Let them run",
  cancel: "Cancel them",
};

type PauseDraft = Api["PauseRequest"] & { length: string };
export const FIRST_PAUSE: PauseDraft = { length: "open", waiting: "auto" };

export function pauseRequest({ length, until, waiting, ...others }: PauseDraft): Api["PauseRequest"] {
  const rest = waiting === "auto" ? others : { ...others, waiting };
  if (length === "open") return rest;
  const hours = Number.parseInt(length, 10);
  return { ...rest, until: length === "at" ? until : new Date(Date.now() + hours * 3_600_000).toISOString() };
}

/** Also for the pause of several schedules. */
export function PauseFields({ schedules }: { schedules: Schedule[] }) {
  const waiting = schedules.reduce((sum, { status }) => sum + status.queued + status.waiting, 0);
  return (
    <>
      <Text at="/note" label="Reason" hint="Shown on the page of the schedule." />
      <Radios at="/length" label="End of the pause" options={PAUSES} />
      {useForm().get("/length") === "at" && <Time at="/until" label="Resume at" required />}
      {waiting > 0 && (
        <Radios
          at="/waiting"
          label={`${plural(waiting, "firing is", "firings are")} waiting to start`}
          options={FOR_WAITING}
        />
      )}
    </>
  );
}

function Pause({ schedule, onClose }: ActionProps) {
  const pause = async (draft: PauseDraft) => {
    await send("POST", `${pathOf(schedule)}/pause`, { body: pauseRequest(draft) });
    toast(`Paused ${nameOf(schedule)}`, "info", scheduleHref(nameOf(schedule)));
  };
  return (
    <FormDialog
      title={`Pause ${nameOf(schedule)}`}
      initial={FIRST_PAUSE}
      confirm="Pause"
      action={pause}
      onClose={onClose}
    >
      <p class="muted">
        Recurring runs that are due during the pause are skipped, unless all missed runs are caught up. Running attempts
        finish, and their retries wait.
      </p>
      <PauseFields schedules={[schedule]} />
    </FormDialog>
  );
}

function Resume({ schedule, onClose }: ActionProps) {
  const { held } = schedule.status;
  const resume = async (body: unknown) => {
    await send("POST", `${pathOf(schedule)}/resume`, { body });
    toast(`Resumed ${nameOf(schedule)}`, "info", scheduleHref(nameOf(schedule)));
  };
  return (
    <Confirm title={`Resume ${nameOf(schedule)}`} confirm="Resume" action={resume} onClose={onClose}>
      {held ? <p>{plural(held, "held firing")} can start again.</p> : null}
      <YesOrNo
        at="/catch_up"
        label="Start the missed runs, as far as the catch-up rule allows"
        hint="By default, only for a one-off job, a fixed delay, and a schedule that catches up all missed runs."
      />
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
