/** Runs a firing again. The node plans what starts: the firing, or first the upstream firings that have failed. */

import { useEffect, useState } from "preact/hooks";
import { type Api, ApiError, get, send } from "../api/client";
import { type Loaded, useLast, useLoad } from "../load";
import { firingHref } from "../router";
import { Button } from "./controls";
import type { Firing } from "./firing-table";
import { StatusText } from "./status";
import { toast } from "./toasts";

export type Plan = Api["RerunPlan"];

const POLL_MS = 3_000;

/** Loads the plan of a firing, and again when `version` changes. Polls while it depends on another firing. */
export function usePlan(id: string | undefined, version?: unknown): Loaded<Plan | undefined> {
  const [isOpen, setOpen] = useState(false);
  const plan = useLoad(
    `${id} ${version}`,
    async (signal) => (id ? get<Plan>(`/v1/firings/${id}/rerun`, {}, signal) : undefined),
    isOpen ? POLL_MS : 0,
  );
  const last = useLast(plan.data && { id, plan: plan.data });
  const data = last?.id === id ? last?.plan : undefined;
  useEffect(() => setOpen(Boolean(data?.running || data?.missing.length)), [data]);
  return { ...plan, data };
}

/** Returns the new firing, or `undefined` if a re-run of that time has not ended. */
export async function requestRerun(id: string, options: Api["RerunFiringRequest"] = {}): Promise<Firing | undefined> {
  try {
    return await send<Firing>("POST", `/v1/firings/${id}/rerun`, { body: { ...options, if_idle: true } });
  } catch (error) {
    if (error instanceof ApiError && error.code === "overlap") return undefined;
    throw error;
  }
}

/** The same, with a message about what has started. */
export async function rerun(id: string, options?: Api["RerunFiringRequest"]): Promise<Firing | undefined> {
  const started = await requestRerun(id, options);
  if (started) toast(`Running ${started.schedule} again`, "info", firingHref(started.id));
  else toast("Nothing was started: it is already running again");
  return started;
}

export const isBlocked = (plan: Plan | undefined) => Boolean(plan?.missing.length);

/** Links the unfinished re-run, or the upstream firing that the firing waits for. */
export function RunningAgain({ plan }: { plan: Plan | undefined }) {
  if (!plan?.running) return null;
  return (
    <a class="button" href={firingHref(plan.running)}>
      <StatusText status="running">{isBlocked(plan) ? "Upstream is running" : "Running again"}</StatusText>
    </a>
  );
}

interface RerunButtonProps {
  id: string;
  plan: Loaded<Plan | undefined>;
  /** The name of the schedule, if the page has several of these buttons. */
  of?: string;
  onStarted?: (firing: Firing) => unknown;
}

/** "Run again", or "Run etl/load again" for an upstream. Hidden if the firing is blocked and nothing can repair that. */
export function RerunButton({ id, plan, of, onStarted }: RerunButtonProps) {
  const { data, error } = plan;
  if (data?.running) return <RunningAgain plan={data} />;
  const upstream = isBlocked(data) ? [...new Set(data?.runs.map(({ schedule }) => schedule))] : undefined;
  if (upstream?.length === 0) return null;
  const text = upstream
    ? `Run ${upstream.length > 1 ? `${upstream.length} upstreams` : upstream[0]} again`
    : "Run again";
  const run = async () => {
    const started = await rerun(id);
    await plan.reload();
    if (started) await onStarted?.(started);
  };
  return (
    <Button
      kind={of ? "plain" : "primary"}
      icon={of ? undefined : "refresh"}
      label={of && `${text}: ${of}`}
      title={upstream?.join(", ")}
      needs="operate"
      disabled={!data && !error}
      once
      action={run}
    >
      {text}
    </Button>
  );
}
