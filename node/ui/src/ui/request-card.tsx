/** The card with the work of a firing: a request, a command or a message in a queue. */

import type { Api } from "../api/client";
import { quote } from "../copy-as";
import { hasHidden } from "../state";
import { CopyButton } from "./controls";
import type { Firing } from "./firing-table";
import { Card } from "./layout";
import { TargetFacts } from "./target-facts";
import { kindOf, TARGETS } from "./targets";

type Definition = Api["ScheduleDefinition"];

/** The request of a webhook as a command line. It has no signature and no secret headers, because secrets never leave the nodes. */
function curlOf(
  firing: Firing,
  { url, method, headers, content_type: type }: Api["Webhook"],
  payload: unknown,
): string {
  const all = {
    "content-type": type ?? "application/json",
    "idempotency-key": firing.id,
    "campanile-firing": firing.id,
    "campanile-schedule": firing.schedule ?? "",
    "campanile-scheduled-at": firing.scheduled_at,
    ...(firing.timer && { "campanile-timer": encodeURIComponent(firing.timer) }),
    ...headers,
  };
  const lines = [
    `curl -X ${method ?? "POST"} ${quote(url)}`,
    ...Object.entries(all).map(([name, value]) => `-H ${quote(`${name}: ${value}`)}`),
  ];
  if (payload !== undefined && payload !== null)
    lines.push(`--data-raw ${quote(type && typeof payload === "string" ? payload : JSON.stringify(payload))}`);
  return lines.join(" \\\n  ");
}

export function RequestCard({
  firing,
  definition: { target, payload: usual },
}: {
  firing: Firing;
  definition: Definition;
}) {
  const payload = firing.payload ?? usual;
  const { webhook, command } = target;
  const copy = webhook
    ? !webhook.secret_url &&
      !hasHidden(webhook) && (
        <CopyButton text={curlOf(firing, webhook, payload)} label="Copy as curl">
          Copy as curl
        </CopyButton>
      )
    : command && <CopyButton text={command.run} label="Copy the command" />;
  return (
    <Card title={webhook ? "Request" : TARGETS[kindOf(target)]} actions={copy}>
      <div class="body">
        <TargetFacts target={target} payload={payload} />
      </div>
    </Card>
  );
}
