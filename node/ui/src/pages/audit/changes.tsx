/** Says what a change did: a verb, its object as a link, and a detail. */

import type { ComponentChildren } from "preact";
import type { Api } from "../../api/client";
import { dateTime, plural } from "../../format";
import { firingHref, scheduleHref } from "../../router";
import { selectionOf } from "../../ui/maintenance";

type Row = Api["LedgerRow"];
type Sentence = [verb: string, object?: ComponentChildren, detail?: ComponentChildren];
type Names = Record<string, string>;
/** The fields that a request has changed, by the uid of their schedule. */
type Fields = Record<string, string[]>;

/** Links the schedule with this uid. */
function schedule(uid: string, names: Names): ComponentChildren {
  const name = names[uid];
  return name ? <a href={scheduleHref(name)}>{name}</a> : `a schedule (uid ${uid})`;
}
const firing = (id: string, text: string) => <a href={firingHref(id)}>{text}</a>;
const until = (at: string | null | undefined) => at && `until ${dateTime(at)}`;
const page = (name: string, text: string) => <a href={`#/${name}`}>{text}</a>;

const RECORDED_ACTIONS: Record<string, string> = {
  dismiss_incident: "Dismissed the incident",
  pause_worker: "Paused worker",
  resume_worker: "Resumed worker",
  forget_worker: "Forgot worker",
};

const SENTENCES: { [Type in Row["type"]]?: (row: Extract<Row, { type: Type }>, names: Names, fields: Fields) => Sentence } = {
  defined: ({ uid, revision, schedule: name }, names, fields) => [revision === 1 ? "Created" : "Changed", schedule(uid, { [uid]: name, ...names }), revision > 1 && [`revision ${revision}`, fields[uid]?.join(", ")].filter(Boolean).join(": ")],
  deleted: ({ uid }, names) => ["Deleted", names[uid] ?? `a schedule (uid ${uid})`],
  paused: ({ uid, note, until: end }, names) => ["Paused", schedule(uid, names), [until(end), note].filter(Boolean).join(": ")],
  resumed: ({ uid }, names) => ["Resumed", schedule(uid, names)],
  finished: ({ uid }, names) => ["Finished", schedule(uid, names)],
  watermark_set: ({ uid, to }, names) => ["Skipped runs of", schedule(uid, names), until(to)],
  last_success_set: ({ uid, to }, names) => [to ? "Set the last success of" : "Cleared the last success of", schedule(uid, names), to && dateTime(to)],
  next_changed: ({ uid, to }, names) => ["Moved", schedule(uid, names), to && `next ${dateTime(to)}`],
  fired: ({ uid, firing: id, kind, scheduled_at: at }, names) => [kind === "rerun" ? "Ran again" : "Started", schedule(uid, names), firing(id, `firing of ${dateTime(at)}`)],
  skipped: ({ uid, count }, names) => ["Skipped", schedule(uid, names), plural(count, "run")],
  cancelled: ({ uid, firing: id, scheduled_at: at }, names) => ["Cancelled a firing of", schedule(uid, names), firing(id, dateTime(at))],
  dead_letter_discarded: ({ uid, firing: id, scheduled_at: at }, names) => ["Discarded a dead letter of", schedule(uid, names), firing(id, dateTime(at))],
  backfill_created: ({ uid, instants }, names) => ["Started a backfill of", schedule(uid, names), plural(instants, "scheduled time")],
  backfill_ended: ({ backfill, state, fired }) => [state === "cancelled" ? "Cancelled" : "Ended", page("backfills", `backfill ${backfill}`), `after ${plural(fired, "firing")}`],
  calendar_put: ({ name, dates, spans }) => ["Saved calendar", page("settings/calendars", name), `${plural(dates, "date")}${spans ? `, ${plural(spans, "time span")}` : ""}`],
  calendar_deleted: ({ name }) => ["Deleted calendar", name],
  queue_put: ({ name, max_in_flight: most }) => ["Changed the limits of queue", page("workers", name), most && `concurrency limit ${most}`],
  queue_deleted: ({ name }) => ["Reset queue", page("workers", name)],
  queue_paused: ({ name, note }) => ["Paused queue", page("workers", name), note],
  queue_resumed: ({ name }) => ["Resumed queue", page("workers", name)],
  secret_put: ({ name, previous_until: end }) => ["Saved secret", page("settings/secrets", name), end && `the previous value is valid ${until(end)}`],
  secret_deleted: ({ name }) => ["Deleted secret", name],
  token_created: ({ name, scopes, namespaces }) => ["Created token", page("settings/tokens", name), [scopes.join(", "), namespaces.length > 0 && `only ${namespaces.join(", ")}`].filter(Boolean).join("; ")],
  token_rotated: ({ name }) => ["Rotated token", page("settings/tokens", name)],
  token_deleted: ({ name }) => ["Deleted token", name],
  maintenance_put: ({ kind, name, window }) => [`Saved ${kind}`, page("settings/maintenance", name), [`${selectionOf(window)} ${until(window.until)}`, window.note].filter(Boolean).join(": ")],
  maintenance_deleted: ({ kind, name }) => [`Deleted ${kind}`, name],
  limits_set: ({ namespace, limits }) => ["Set the quotas of", page("settings/namespaces", namespace), Object.entries(limits).flatMap(([what, most]) => (most === null ? [] : `${most} ${what}`)).join(", ") || "no quotas"],
  recipients_set: ({ namespace, removed, channels }) => [removed ? "Removed the notification channels of" : "Set the notification channels of", page("settings/recipients", namespace ?? "the cluster"), channels?.join(", ")],
  node_joined: ({ node, peer_address: address }) => ["Added", page("cluster", `node ${node}`), address],
  held: ({ uid, until: end }, names) => ["Held the due runs of", schedule(uid, names), until(end)],
  period_assigned: ({ firing: id, period }) => ["Set the period of", firing(id, "a firing"), `${dateTime(period.from)} ${until(period.until)}`],
  restored: ({ from, held }) => ["Restored the backup of", dateTime(from), held && "held until a user releases it"],
  restore_released: ({ skipped }) => ["Released the restored cluster", undefined, skipped && "the work since the backup is skipped"],
  action_recorded: ({ action, target }) => (action === "dismiss_failure" ? ["Dismissed the failure of", <a href={scheduleHref(target)}>{target}</a>] : [RECORDED_ACTIONS[action] ?? operationText(action), target]),
};

/** The operations that a user can filter by, with their names in the API. */
export const OPERATIONS: Record<string, string> = {
  put_schedule: "Save a schedule",
  bulk_apply: "Apply schedules",
  delete_schedule: "Delete a schedule",
  pause_schedule: "Pause a schedule",
  resume_schedule: "Resume a schedule",
  dismiss_failure: "Dismiss a failure",
  dismiss_incident: "Dismiss an incident",
  set_watermark: "Skip or repeat runs",
  set_last_success: "Set the last success",
  trigger: "Run now",
  rerun: "Run again",
  cancel_firing: "Cancel a firing",
  discard_dead_letters: "Discard dead letters",
  create_backfill: "Start a backfill",
  cancel_backfill: "Cancel a backfill",
  put_calendar: "Save a calendar",
  delete_calendar: "Delete a calendar",
  put_queue: "Change a queue",
  delete_queue: "Reset a queue",
  pause_queue: "Pause a queue",
  resume_queue: "Resume a queue",
  pause_worker: "Pause a worker",
  resume_worker: "Resume a worker",
  forget_worker: "Forget a worker",
  put_secret: "Save a secret",
  delete_secret: "Delete a secret",
  put_maintenance: "Save a freeze or silence",
  delete_maintenance: "Delete a freeze or silence",
  set_recipients: "Set notification channels",
  set_limits: "Set the quotas of a namespace",
  create_token: "Create a token",
  rotate_token: "Rotate a token",
  delete_token: "Delete a token",
  transfer_leadership: "Transfer leadership",
  remove_node: "Remove a node",
  accept_clock: "Accept a clock",
  take_backup: "Take a backup",
  restore: "Restore a backup",
};

export const operationText = (name: string) => OPERATIONS[name] ?? name.charAt(0).toUpperCase() + name.slice(1).replaceAll("_", " ");

export function Change({ row, names, fields }: { row: Row; names: Names; fields: Fields }) {
  const describe = SENTENCES[row.type] as ((row: Row, names: Names, fields: Fields) => Sentence) | undefined;
  const [verb, object, detail] = describe?.(row, names, fields) ?? [operationText(row.type)];
  return (
    <span class="audit-change">
      {verb} {object} {detail && <span class="muted">· {detail}</span>}
    </span>
  );
}
