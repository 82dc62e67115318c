/** Actions on the selected schedules. */

import { useState } from "preact/hooks";
import { send } from "../../api/client";
import { pathOf } from "../../api/names";
import { plural } from "../../format";
import { Button } from "../../ui/controls";
import { Confirm } from "../../ui/overlays";
import { isOverlap, NO_CHOICE, PauseFields } from "../../ui/schedule-actions";
import { toast } from "../../ui/toasts";

type Action = "Run now" | "Pause" | "Resume" | "Delete";
const DONE: Record<Action, string> = { "Run now": "Started", Pause: "Paused", Resume: "Resumed", Delete: "Deleted" };
const TEXTS: Record<Action, string> = {
  "Run now": "Each schedule runs once, in addition to its scheduled times.",
  Pause: "Runs that are due during the pause are skipped. Active runs continue.",
  Resume: "Each schedule continues with its next scheduled time.",
  Delete: "Timers and firings that have not started are cancelled, and dead letters are discarded. Schedules that run after these do not start without them. The history stays in the ledger.",
};

/** The number of requests at the same time. */
const PARALLEL = 5;

interface BulkProps {
  selected: string[];
  /** The schedules with the target `ping`, which the cluster cannot start. */
  pings: ReadonlySet<string>;
  /** The number of firings of the selected schedules that have not started. */
  waiting: number;
  onDone: () => void;
}

export function Bulk({ selected, pings, waiting, onDone }: BulkProps) {
  const [action, setAction] = useState<Action>();
  const [pause, setPause] = useState(NO_CHOICE);
  const [done, setDone] = useState(0);
  const startable = selected.filter((name) => !pings.has(name));
  const names = action === "Run now" ? startable : selected;
  const what = plural(names.length, "schedule");

  const act = (name: string) => {
    const path = pathOf(name);
    if (action === "Delete") return send("DELETE", path);
    if (action === "Pause") return send("POST", `${path}/pause`, { body: pause });
    return send("POST", `${path}/${action === "Resume" ? "resume" : "trigger"}`, { body: {} });
  };
  const run = async () => {
    const left = [...names];
    const errors: string[] = [];
    setDone(0);
    const work = async () => {
      for (let name = left.shift(); name; name = left.shift()) {
        await act(name).catch((error: Error) => errors.push(`${name}: ${isOverlap(error) ? "another run is still active" : error.message}`));
        setDone((before) => before + 1);
      }
    };
    await Promise.all(Array.from({ length: PARALLEL }, work));
    if (errors.length > 0) toast(`${plural(errors.length, "schedule")} failed. ${errors[0]}`, "error");
    if (errors.length < names.length) toast(`${DONE[action!]} ${plural(names.length - errors.length, "schedule")}`);
    onDone();
  };
  return (
    <>
      <div class="bulk" role="toolbar" aria-label="Selected schedules">
        <strong>{plural(selected.length, "schedule")}</strong>
        <Button icon="play" needs="operate" disabled={startable.length === 0} title={startable.length === 0 ? "These jobs run elsewhere" : undefined} onClick={() => setAction("Run now")}>
          Run now
        </Button>
        <Button icon="pause" needs="operate" onClick={() => (setPause(NO_CHOICE), setAction("Pause"))}>
          Pause
        </Button>
        <Button icon="refresh" needs="operate" onClick={() => setAction("Resume")}>
          Resume
        </Button>
        <Button icon="trash" needs="write" class="danger-text" onClick={() => setAction("Delete")}>
          Delete
        </Button>
        <Button kind="quiet" icon="close" label="Clear the selection" onClick={onDone} />
      </div>
      {action && (
        <Confirm
          title={action === "Run now" ? `Run ${what} now` : `${action} ${what}`}
          confirm={action}
          danger={action === "Delete"}
          typed={action === "Delete" ? `delete ${what}` : undefined}
          action={run}
          onClose={() => setAction(undefined)}
        >
          <p class="muted">{TEXTS[action]}</p>
          {names.length < selected.length && <p>This leaves out {plural(selected.length - names.length, "job that runs", "jobs that run")} elsewhere.</p>}
          <ul class="selected-names">
            {names.slice(0, 8).map((name) => (
              <li key={name}>{name}</li>
            ))}
            {names.length > 8 && <li class="muted">and {plural(names.length - 8, "other")}</li>}
          </ul>
          {action === "Pause" && <PauseFields waiting={waiting} onChange={setPause} />}
          {done > 0 && <progress value={done} max={names.length} aria-label="Progress" />}
        </Confirm>
      )}
    </>
  );
}
