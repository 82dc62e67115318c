/** Texts about notification channels. */

import type { Api } from "../api/client";

export const CHANNELS = { slack: "a chat", pagerduty: "PagerDuty", webhook: "a webhook" };

/** The events that send an alert, by their names in the API. */
export const EVENTS: Record<string, string> = {
  failed: "it fails",
  recovered: "it recovers",
  missing: "it misses an expected success",
  slow: "it is slow",
  late: "it is late",
  skipped: "a run is skipped",
};
/** Only a schedule can ask for its output; a namespace and the cluster cannot. */
export const SCHEDULE_EVENTS: Record<string, string> = { ...EVENTS, output: "it prints output" };
export const DEFAULT_EVENTS = ["failed", "recovered", "missing"];

/** Returns the addresses and the channels, without their URLs and keys. */
export function recipientsOf(notify: Api["Notify"]): string[] {
  const channels = (Object.keys(CHANNELS) as (keyof typeof CHANNELS)[]).flatMap((channel) => {
    const secret = notify.secrets?.[channel];
    if (secret) return `${CHANNELS[channel]} (secret ${secret})`;
    return notify[channel] ? CHANNELS[channel] : [];
  });
  return [...(notify.email ?? []), ...channels];
}

/** Drops the signing secret and the headers of a webhook that was removed. A form keeps them while the user retypes the URL. */
export function tidyChannels<T extends Partial<Api["Notify"]>>(notify: T): T {
  return hasWebhook(notify) ? notify : { ...notify, webhook_secret_ref: undefined, webhook_secret_headers: undefined };
}

export const hasWebhook = (notify?: Partial<Api["Notify"]>) => Boolean(notify?.webhook || notify?.secrets?.webhook);

/** `if it fails 3 times in a row, or it recovers`. */
export function occasionsOf({ on, after_failures: failures }: Api["Notify"]): string {
  const text = (event: string) =>
    event === "failed" && failures && failures > 1
      ? `it fails ${failures} times in a row`
      : (SCHEDULE_EVENTS[event] ?? event);
  return `if ${(on ?? DEFAULT_EVENTS).map(text).join(", or ")}`;
}
