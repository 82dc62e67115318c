/** One firing: its result and the end of its output, then its request, its steps and the firings around it. */

import { useEffect, useState } from "preact/hooks";
import { type Api, get, type PageOf, send } from "../api/client";
import { subscribe } from "../api/live";
import { qualified } from "../api/names";
import { curl } from "../copy-as";
import { Confirm } from "../form/form";
import { dateTime, duration, moment, zoneLabel } from "../format";
import { useLive, useLoad } from "../load";
import { firingHref, go, href, scheduleHref } from "../router";
import { now } from "../state";
import { Button, Choices, copyText } from "../ui/controls";
import {
  awaitsStart,
  type Firing,
  FiringLinks,
  firingLabel,
  firingStatus,
  holderOf,
  isActive,
  isLate,
  KINDS,
  RunTime,
  resultOf,
  startDelay,
} from "../ui/firing-table";
import { attemptStatus, FiringTimeline, outcomeOf } from "../ui/firing-timeline";
import { Icon } from "../ui/icons";
import { Ago, Card, Facts, Notice, Page, Show } from "../ui/layout";
import { OutputView } from "../ui/output";
import { Menu } from "../ui/overlays";
import { RequestCard } from "../ui/request-card";
import { isBlocked, type Plan, RerunButton, rerun, usePlan } from "../ui/rerun";
import { StatusText } from "../ui/status";
import { actionsOf } from "../ui/targets";
import { toast } from "../ui/toasts";
import { waitingText } from "../ui/waiting";
import { ScheduleLinks } from "./schedule/definition";
import { WithTimes } from "./schedule/explain";
import "../styles/firings.css";

/** Data about a firing from other requests. Each part is empty if it cannot be loaded. */
interface Surroundings {
  explanation?: Api["Explanation"];
  definition?: Api["ScheduleDefinition"];
  previous?: Firing;
  next?: Firing;
  followUps: Firing[];
}

const shift = (at: string, ms: number) => new Date(Date.parse(at) + ms).toISOString();

async function loadSurroundings(firing: Firing, signal: AbortSignal): Promise<Surroundings> {
  const { schedule, scheduled_at: at } = firing;
  if (!schedule) return { followUps: [] };
  const maybe = <T,>(request: Promise<T>) => request.catch(() => undefined);
  const firings = async (query: Record<string, string | number>) =>
    (await maybe(get<PageOf<Firing>>("/v1/firings", { schedule, ...query }, signal)))?.items ?? [];

  const [explanation, revisions, [previous]] = await Promise.all([
    // The time of a timer is not one of the schedule, and thousands of others can have it too.
    firing.timer ? undefined : maybe(get<Api["Explanation"]>(`/v1/explain/${schedule}`, { at }, signal)),
    maybe(get<Api["Page_Revision"]>(`/v1/schedules/${schedule}/revisions`, undefined, signal)),
    firings({ before: at, limit: 1 }),
  ]);
  const definition = revisions?.items.find(({ revision }) => revision === firing.revision)?.definition;
  const after = explanation?.nearest.after;
  const ended = firing.attempts.at(-1)?.settled_at;
  // Follow-ups start right after the end. Those that trigger no schedule are firings of the same one.
  const triggered = [...actionsOf(definition?.on_success), ...actionsOf(definition?.on_failure)].map((action) =>
    qualified(action.schedule ?? schedule, schedule.split("/")[0]),
  );
  const [later, ...candidates] = await Promise.all([
    firings({ after: at, limit: 100, ...(after && { before: shift(after, 1) }) }),
    ...(ended
      ? [...new Set(triggered)].map((schedule) =>
          firings({ schedule, after: shift(ended, -1_000), before: shift(ended, 60_000) }),
        )
      : []),
  ]);
  return {
    explanation,
    definition,
    previous,
    next: later.at(-1),
    followUps: candidates.flat().filter(({ cause }) => cause === firing.id),
  };
}

export function FiringPage({ id }: { id: string }) {
  // The reason for a wait changes without a row in the ledger.
  const [isWaiting, setWaiting] = useState(false);
  const firing = useLoad(
    id,
    (signal) => get<Firing>(`/v1/firings/${encodeURIComponent(id)}`, undefined, signal),
    isWaiting ? 5_000 : 0,
  );
  const { data } = firing;
  useEffect(() => setWaiting(data !== undefined && awaitsStart(data)), [data]);
  const around = useLoad(`${id} ${data?.state} ${data?.attempts.length}`, (signal) =>
    data ? loadSurroundings(data, signal) : Promise.resolve(undefined),
  );
  const [isCancelling, setCancelling] = useState(false);
  useEffect(
    () => subscribe((rows) => rows.some((row) => "firing" in row && row.firing === id) && void firing.reload()),
    [id],
  );

  const canRerun = data?.schedule && data.kind !== "notification" && !isActive(data) && !data.skipped;
  const plan = usePlan(canRerun ? id : undefined);
  useLive(canRerun ? data.uid : undefined, plan.reload);
  const [isForcing, setForcing] = useState(false);

  const show = (started: Firing) => (started.id === id ? firing.reload() : go(["firings", started.id]));
  const runSkipped = async () => {
    const body = { scheduled_at: data?.scheduled_at };
    const started = await send<Firing>("POST", `/v1/schedules/${data?.schedule}/trigger`, { body });
    toast(`Started ${started.schedule}`);
    await show(started);
  };
  const force = async () => {
    const started = await rerun(id, { ignore_upstream: true });
    await (started ? show(started) : plan.reload());
  };
  const { previous, next } = around.data ?? {};
  return (
    <Page
      title={data ? `${data.schedule ?? "Deleted schedule"} at ${moment(data.scheduled_at, now.peek())}` : "Firing"}
      heading={data && <Heading firing={data} />}
      back={href(["firings"])}
      actions={
        data && (
          <>
            <Step to={previous} icon="back" label="Previous firing of this schedule" />
            <Step to={next} icon="next" label="Next firing of this schedule" />
            {isActive(data) && (
              <Button needs="operate" onClick={() => setCancelling(true)}>
                Cancel
              </Button>
            )}
            {data.skipped && data.skipped.count > 1 && (
              <a class="button" href={href(["missed"], { schedule: data.schedule })}>
                Select missed runs
              </a>
            )}
            {data.schedule && data.kind !== "notification" && data.skipped?.count === 1 && (
              <Button kind="primary" icon="refresh" needs="operate" once action={runSkipped}>
                Run it now
              </Button>
            )}
            {isBlocked(plan.data) && (
              <Button needs="operate" onClick={() => setForcing(true)}>
                Run anyway
              </Button>
            )}
            {canRerun && <RerunButton id={id} plan={plan} onStarted={show} />}
            <Menu
              label="More actions"
              items={[
                {
                  label: "Copy the re-run as curl",
                  icon: "copy",
                  onSelect: () => copyText(curl("POST", `/v1/firings/${id}/rerun`, {})),
                },
                {
                  label: "Copy the re-run as CLI",
                  icon: "copy",
                  onSelect: () => copyText(`campanile firing rerun ${id}`),
                },
                { label: "Copy as JSON", icon: "copy", onSelect: () => copyText(JSON.stringify(data, null, 2)) },
                { label: "Copy the id", icon: "copy", onSelect: () => copyText(id) },
              ]}
            />
          </>
        )
      }
    >
      {plan.data && isBlocked(plan.data) && <Blocked plan={plan.data} />}
      <Show of={firing}>{(firing) => <Content firing={firing} around={around.data} />}</Show>
      {isForcing && plan.data && (
        <Confirm
          title={`Run ${data?.schedule} anyway?`}
          confirm="Run anyway"
          danger
          action={force}
          onClose={() => setForcing(false)}
        >
          {isBlocked(plan.data) && (
            <p>It will run although {plan.data.missing.join(", ")} did not succeed in its period.</p>
          )}
          {plan.data.then.length > 0 && <p>If it succeeds, these can follow: {plan.data.then.join(", ")}.</p>}
        </Confirm>
      )}
      {isCancelling && (
        <Confirm
          title="Cancel this firing?"
          confirm="Cancel the firing"
          danger
          onClose={() => setCancelling(false)}
          action={async () => {
            await send("POST", `/v1/firings/${id}/cancel`, { body: {} });
            toast("The firing was cancelled");
            await firing.reload();
          }}
        >
          <p>The firing ends immediately. If its worker or webhook reports a result later, that result is rejected.</p>
          {data?.kind === "rerun" && <p>If it has replaced a dead letter, that dead letter returns.</p>}
        </Confirm>
      )}
    </Page>
  );
}

/** The upstream schedules that the firing lacks, and how to get on. */
function Blocked({ plan: { missing, runs, running } }: { plan: Plan }) {
  const first = [...new Set(runs.map(({ schedule }) => schedule))];
  return (
    <Notice icon="pause" status="late">
      <ScheduleLinks names={missing} /> {missing.length > 1 ? "have" : "has"} not succeeded in this period.{" "}
      {running || first.length > 0
        ? `This schedule starts automatically after a successful run${running ? "" : ` of ${first.join(", ")}`}.`
        : "There is no failed upstream firing to run again."}
    </Notice>
  );
}

function Step({ to, icon, label }: { to: Firing | undefined; icon: "back" | "next"; label: string }) {
  if (!to) return <Button kind="quiet" icon={icon} label={label} disabled />;
  return (
    <a
      class="button quiet icon-only"
      href={firingHref(to.id)}
      aria-label={label}
      title={`${label}: ${dateTime(to.scheduled_at)}`}
    >
      <Icon name={icon} />
    </a>
  );
}

function Heading({ firing: { schedule, scheduled_at: at } }: { firing: Firing }) {
  return (
    <>
      {schedule ? <a href={scheduleHref(schedule)}>{schedule}</a> : "Deleted schedule"}{" "}
      <span class="subtitle">
        {dateTime(at)} {zoneLabel(at)}
      </span>
    </>
  );
}

/** The result in one line, and its reason. */
function Summary({ firing }: { firing: Firing }) {
  const status = firingStatus(firing);
  const { attempts, kind, timer } = firing;
  const last = attempts.at(-1);
  const delay = startDelay(firing);
  const isOverdue = awaitsStart(firing) && isLate(firing);
  const reason = isOverdue
    ? waitingText(delay, firing.reason)
    : ["failed", "missed", "cancelled", "waiting"].includes(status) && resultOf(firing);
  return (
    <section class={`card firing-summary ${status}`} aria-label="Summary">
      <p>
        <StatusText status={status}>{firingLabel(firing)}</StatusText>
        {kind !== "scheduled" && (
          <span class="tag">
            {timer ? `Timer ${timer}` : kind === "rerun" ? `Re-run ${firing.run}` : (KINDS[kind] ?? kind)}
          </span>
        )}
        {last && (
          <span>
            {firing.state === "running" ? "for" : "after"} <RunTime firing={firing} />
            {attempts.length > 1 && ` and ${attempts.length} attempts`} on <strong>{holderOf(last)}</strong>
          </span>
        )}
        {isLate(firing) && (
          <span class="late">
            {last ? "Started late by" : "Not started for"} {duration(delay)}
          </span>
        )}
      </p>
      {reason && (
        <p class="why">
          <WithTimes text={reason} />
        </p>
      )}
    </section>
  );
}

function Content({ firing, around }: { firing: Firing; around: Surroundings | undefined }) {
  const { attempts, skipped, period } = firing;
  const last = attempts.at(-1);
  const [chosen, setChosen] = useState<number>();
  const shown = attempts.find(({ number }) => number === chosen) ?? last;
  const explanation = around?.explanation;
  const isFirst = explanation?.firings[0]?.id === firing.id || skipped;
  const others = explanation?.firings.filter(({ id }) => id !== firing.id) ?? [];
  const definition = firing.kind === "notification" || skipped ? undefined : around?.definition;
  return (
    <div class="firing-columns">
      <div>
        <Summary firing={firing} />
        {shown && (
          <Card>
            <OutputView key={shown.number} firing={firing.id} attempt={shown.number}>
              <h2 class="wide-only">{shown.status ? "Response" : "Output"}</h2>
              {attempts.length > 1 && (
                <Choices
                  label="Attempt"
                  value={String(shown.number)}
                  choices={attempts.slice(-8).map(({ number }, place) => ({
                    value: String(number),
                    label: `${place === 0 ? "Attempt " : ""}${number}`,
                  }))}
                  onChange={(value) => setChosen(Number(value))}
                />
              )}
              {shown !== last && (
                <StatusText status={attemptStatus(shown)}>{`${outcomeOf(shown)} on ${holderOf(shown)}`}</StatusText>
              )}
            </OutputView>
          </Card>
        )}
        <details class="card folded" open={!shown}>
          <summary>Timeline</summary>
          <FiringTimeline firing={firing} latency={isFirst ? (explanation?.latency ?? []) : []} />
          {skipped && explanation && (
            <p class="explanation muted">
              <WithTimes text={explanation.text} />
            </p>
          )}
        </details>
      </div>
      <div>
        {definition && <RequestCard firing={firing} definition={definition} />}
        <Card title="Details">
          <div class="body">
            <Facts
              facts={[
                ["Machine", last && holderOf(last)],
                [
                  "Period",
                  period && `${dateTime(period.from)} until ${dateTime(period.until)} ${zoneLabel(period.until)}`,
                ],
                ["Created", <Ago at={firing.decided.at} />],
                ["Start delay", last && duration(startDelay(firing))],
                ["Revision", firing.revision],
                ["Firing id", <code>{firing.id}</code>],
                ["Fencing token", last?.fencing_token],
                ["Caused by", firing.cause && <a href={firingHref(firing.cause)}>another firing</a>],
                ["Backfill", firing.backfill && <a href={href(["backfills"])}>{firing.backfill}</a>],
                ["Other runs", others.length > 0 && <FiringLinks firings={others} />],
                ["Follow-ups", around && around.followUps.length > 0 && <FiringLinks firings={around.followUps} />],
                [
                  "No follow-up",
                  firing.not_followed &&
                    `${firing.not_followed.schedule ?? "Notification"}: ${firing.not_followed.reason.replaceAll("_", " ")}`,
                ],
                ["Dead letter", firing.discarded && `discarded by ${firing.discarded.by}`],
              ]}
            />
          </div>
        </Card>
      </div>
    </div>
  );
}
