/** The kinds of targets. Each has an icon with its name. */

import type { Api } from "../api/client";

export const TARGETS = { command: "Command", webhook: "Webhook", queue: "Queue", ping: "Ping", backup: "Backup" };
export type TargetKind = keyof typeof TARGETS;

export const kindOf = (target: Api["Target"] | undefined): TargetKind =>
  (Object.keys(TARGETS) as TargetKind[]).find((kind) => target?.[kind]) ?? "command";

export const secretText = (name: string) => `‹secret ${name}›`;

/** Returns what a target does, in one line. */
export function targetText({ command, webhook, queue, backup }: Api["Target"]): string {
  if (command) return command.run;
  if (webhook)
    return `${webhook.method ?? "POST"} ${webhook.secret_url ? secretText(webhook.secret_url) : webhook.url}`;
  if (queue) return queue.handler ? `Handler ${queue.handler} in the queue ${queue.name}` : `Queue ${queue.name}`;
  return backup
    ? `Backup of the cluster to ${backup.to}`
    : "Heartbeat monitor for a job that runs elsewhere and sends a ping";
}

/** Returns where a target runs: the labels or the queue of its workers, or the host of its webhook. */
export function targetLocation(target: Api["Target"]): string {
  const { command, queue, webhook } = target;
  const labels = Object.entries((command ?? queue)?.worker_labels ?? {})
    .map(([key, value]) => (key === "host" ? value : `${key}=${value}`))
    .join(", ");
  if (webhook?.secret_url) return secretText(webhook.secret_url);
  const host = webhook?.url.match(/^https?:\/\/(?:[^/?#]*@)?(\[[^\]]*\]|[^/?#:]+)/i)?.[1];
  return labels || command?.queue || queue?.name || host || TARGETS[kindOf(target)];
}

/** Returns the follow-ups of a result as a list. */
export const actionsOf = (action: Api["Action"] | null | undefined): Api["Action"][] =>
  action ? (action.all ?? [action]) : [];
