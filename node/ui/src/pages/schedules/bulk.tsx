/** Actions on the selected schedules. */

import { useState } from "preact/hooks";
import { type Api, getPages, send } from "../../api/client";
import { nameOf, pathOf } from "../../api/names";
import { FormDialog } from "../../form/form";
import { firstOf, plural } from "../../format";
import { tryEach } from "../../ui/batch";
import { Button } from "../../ui/controls";
import { groupBy } from "../../ui/groups";
import { FIRST_PAUSE, isOverlap, PauseFields, pauseRequest } from "../../ui/schedule-actions";
import { toast } from "../../ui/toasts";

type Schedule = Api["Schedule"];
type Action = "Run now" | "Pause" | "Resume" | "Delete";
const DONE: Record<Action, string> = { "Run now": "Started", Pause: "Paused", Resume: "Resumed", Delete: "Deleted" };
const TEXTS: Record<Action, string> = {
  "Run now": "Each schedule runs once, in addition to its scheduled times.",
  Pause: "Runs that are due during the pause are skipped. Running attempts finish, and their retries wait.",
  Resume: "Each schedule continues with its next scheduled time.",
  Delete: "Timers and firings that have not started are cancelled, and dead letters are discarded. Schedules that run after these do not start without them. The history stays in the ledger.",
};

/** The most schedules that the dialog names in one line. */
const NAMED = 8;

/** What the dialog shows is fixed when it opens, and the action applies to exactly that. */
interface Plan {
  action: Action;
  included: Schedule[];
  /** Says which of the selected schedules the action leaves alone. */
  rest?: string;
}

async function planOf(action: Action, selected: Schedule[]): Promise<Plan> {
  const split = (all: Schedule[], isIncluded: (schedule: Schedule) => boolean, one: string, many: string): Plan => {
    const others = all.filter((schedule) => !isIncluded(schedule)).map(nameOf);
    const rest = others.length > 0 ? `This leaves out ${plural(others.length, one, many)}: ${firstOf(others, NAMED)}.` : undefined;
    return { action, included: all.filter(isIncluded), rest };
  };
  if (action === "Delete") return { action, included: selected };
  if (action === "Run now") return split(selected, ({ target }) => !target.ping, "job that runs elsewhere", "jobs that run elsewhere");
  // The list keeps only its visible rows current.
  const { items } = await getPages<Schedule>("/v1/schedules", { state: "paused" }, undefined, Infinity);
  const paused = new Map(items.map((schedule) => [schedule.uid, schedule]));
  const current = selected.map((schedule) => paused.get(schedule.uid) ?? schedule);
  if (action === "Pause") return split(current, ({ uid }) => !paused.has(uid), "schedule that is paused already", "schedules that are paused already");
  return split(current, ({ uid, status }) => paused.has(uid) || status.state === "errored", "schedule that is not paused", "schedules that are not paused");
}

export function Bulk({ selected, onDone }: { selected: Schedule[]; onDone: () => void }) {
  const [plan, setPlan] = useState<Plan>();
  const ask = (action: Action) => async () => {
    const found = await planOf(action, selected);
    if (found.included.length > 0) setPlan(found);
    else toast(`Nothing to do. ${found.rest}`);
  };
  return (
    <>
      <div class="bulk" role="toolbar" aria-label="Selected schedules">
        <strong>{plural(selected.length, "schedule")}</strong>
        <Button icon="play" needs="operate" action={ask("Run now")}>
          Run now
        </Button>
        <Button icon="pause" needs="operate" action={ask("Pause")}>
          Pause
        </Button>
        <Button icon="refresh" needs="operate" action={ask("Resume")}>
          Resume
        </Button>
        <Button icon="trash" needs="write" class="danger-text" action={ask("Delete")}>
          Delete
        </Button>
        <Button kind="quiet" icon="close" label="Clear the selection" onClick={onDone} />
      </div>
      {plan && <PlanDialog {...plan} onDone={onDone} onClose={() => setPlan(undefined)} />}
    </>
  );
}

function PlanDialog({ action, included, rest, onDone, onClose }: Plan & { onDone: () => void; onClose: () => void }) {
  const [tried, setTried] = useState(0);
  const what = plural(included.length, "schedule");
  const run = async (draft: typeof FIRST_PAUSE) => {
    const body = action === "Pause" ? pauseRequest(draft) : {};
    const act = (path: string) => (action === "Delete" ? send("DELETE", path) : send("POST", `${path}/${action === "Run now" ? "trigger" : action.toLowerCase()}`, { body }));
    const done = await tryEach(included, nameOf, (schedule) =>
      act(pathOf(nameOf(schedule)))
        .catch((error) => Promise.reject(isOverlap(error) ? new Error("another run is still active") : error))
        .finally(() => setTried((before) => before + 1)),
    );
    if (done.length > 0) toast(`${DONE[action]} ${plural(done.length, "schedule")}`);
    onDone();
  };
  // A reason can say that its schedule must stay paused.
  const reasonOf = ({ status: { note } }: Schedule) => (action === "Resume" && note ? `Paused for “${note}”: ` : "");
  return (
    <FormDialog title={action === "Run now" ? `Run ${what} now` : `${action} ${what}`} initial={FIRST_PAUSE} confirm={action} danger={action === "Delete"} typed={action === "Delete" ? `delete ${what}` : undefined} action={run} onClose={onClose}>
      <p class="muted">{TEXTS[action]}</p>
      {groupBy(included, reasonOf).map((group) => (
        <p key={group[0]!.uid}>{reasonOf(group[0]!) + firstOf(group.map(nameOf), NAMED)}</p>
      ))}
      {rest && <p class="notice">{rest}</p>}
      {action === "Pause" && <PauseFields schedules={included} />}
      {tried > 0 && <progress value={tried} max={included.length} aria-label="Progress" />}
    </FormDialog>
  );
}
