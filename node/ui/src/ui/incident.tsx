/** What the row of an incident under Needs attention shares with its page. */

import { useState } from "preact/hooks";
import { type Api, send } from "../api/client";
import { Confirm } from "../form/form";
import { capitalize, firstOf, plural, roughly } from "../format";
import { WithTimes } from "../pages/schedule/explain";
import { href, scheduleHref } from "../router";
import { now } from "../state";
import { Button } from "./controls";
import { isAboutWorkers, reasonText } from "./health";

export type Incident = Api["Incident"];

export const isOneSchedule = ({ subject, schedules }: Incident) => schedules[0] === subject;
export const hasFailed = ({ firing, reason }: Incident) =>
  Boolean(firing) && ["failed", "paused_by_rule"].includes(reason);
export const namespacesOf = (schedules: string[]) =>
  [...new Set(schedules.map((name) => name.replace(/\/.*/, "")))].sort();

const MISSED = ["outage", "too_late", "dropped", "skipped"];

/** Returns the address and the name of the page that helps with an incident, if there is one besides its own. */
export function helpingPage(incident: Incident): [string, string] | undefined {
  const { kind, reason, subject } = incident;
  const query = { schedule: isOneSchedule(incident) ? subject : null, show: reason === "dropped" ? "intended" : null };
  if (MISSED.includes(reason)) return [href(["missed"], { ...query, range: "7d" }), "Missed runs"];
  if (kind === "cluster") return [href(["cluster"]), "Cluster"];
  if (kind === "channel") return [href(["settings", "recipients"]), "Alerts"];
  if (kind === "worker" || isAboutWorkers(reason)) return [href(["workers"]), "Workers"];
  if (isOneSchedule(incident)) return [scheduleHref(subject), "Open"];
  return undefined;
}

/** Returns what is wrong, with commands as code. The name of a schedule keeps its case. */
export const sentence = (text: string) =>
  (/^\S+\//.test(text) ? text : capitalize(text))
    .split("`")
    .map((part, place) => (place % 2 ? <code key={part}>{part}</code> : <WithTimes key={part} text={part} />));

/** The reason and its age, such as "Failing for 3m". Only this text is drawn again each second. */
export const Condition = ({ of: { reason, since, state } }: { of: Incident }) => (
  <>
    {reason === "failed" ? "Failing" : reasonText(reason)}
    {state === "flapping" && " on and off"}
    {since && ` for ${roughly(now.value - Date.parse(since))}`}
  </>
);

/** Warns in a confirmation that an action reaches several namespaces, which can belong to other teams. */
export function NamespaceWarning({ schedules, total = 0 }: { schedules: string[]; total?: number }) {
  const namespaces = namespacesOf(schedules);
  const unnamed = total - schedules.length;
  if (namespaces.length < 2 && unnamed <= 0) return null;
  return (
    <p class="notice failed">
      This affects {plural(namespaces.length, "namespace")}: {firstOf(namespaces, 20)}.
      {unnamed > 0 && ` It also affects ${plural(unnamed, "further schedule")}, possibly in other namespaces.`}
    </p>
  );
}

interface DismissProps {
  incident: Incident;
  namespace: string | null;
  kind?: "quiet";
  reload: () => Promise<void>;
}

export function DismissButton({ incident, namespace, kind, reload }: DismissProps) {
  const { id, state, subject, schedules, schedule_count: total } = incident;
  const [isAsking, setAsking] = useState(false);
  const dismiss = async () => {
    const path = `/v1/incidents/${id}/dismiss`;
    let remaining = 1;
    while (remaining > 0)
      ({ remaining } = await send<Api["IncidentDismissal"]>("POST", path, { query: { namespace } }));
    await reload();
  };
  return (
    <>
      {state !== "dismissed" && (
        <Button kind={kind} needs="operate" label={`Dismiss: ${subject}`} onClick={() => setAsking(true)}>
          Dismiss
        </Button>
      )}
      {isAsking && (
        <Confirm
          title={`Dismiss this incident (${subject})?`}
          confirm="Dismiss"
          action={dismiss}
          onClose={() => setAsking(false)}
        >
          <p>
            This resolves its alerts. Nothing runs, the dead letters stay, and the next failure alerts again. A problem
            that lasts stays listed as dismissed until it ends.
          </p>
          {!namespace && <NamespaceWarning schedules={schedules} total={total} />}
        </Confirm>
      )}
    </>
  );
}
