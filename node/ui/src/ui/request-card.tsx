/** The card with the work of a firing: a request, a command or a message in a queue. */

import type { Api } from "../api/client";
import { quote } from "../copy-as";
import { plural } from "../format";
import { CopyButton } from "./controls";
import type { Firing } from "./firing-table";
import { Card, Facts } from "./layout";

type Definition = Api["ScheduleDefinition"];

/** The request of a webhook as a command line. It has no signature, because secrets never leave the nodes. */
function curlOf(firing: Firing, { url, method, headers, content_type: type }: Api["Webhook"], payload: unknown): string {
  const all = { "content-type": type ?? "application/json", "idempotency-key": firing.id, "campanile-firing": firing.id, "campanile-schedule": firing.schedule ?? "", "campanile-scheduled-at": firing.scheduled_at, ...(firing.timer && { "campanile-timer": encodeURIComponent(firing.timer) }), ...headers };
  const lines = [`curl -X ${method ?? "POST"} ${quote(url)}`, ...Object.entries(all).map(([name, value]) => `-H ${quote(`${name}: ${value}`)}`)];
  if (payload !== undefined && payload !== null) lines.push(`--data-raw ${quote(type && typeof payload === "string" ? payload : JSON.stringify(payload))}`);
  return lines.join(" \\\n  ");
}

export function RequestCard({ firing, definition }: { firing: Firing; definition: Definition }) {
  const { target } = definition;
  const payload = firing.payload ?? definition.payload;
  const { webhook, command, queue } = target;
  const text = webhook ? curlOf(firing, webhook, payload) : (command?.run ?? "");
  const pairs = (values: Record<string, string> | null | undefined) =>
    values && Object.keys(values).length > 0 ? (
      <pre>
        {Object.entries(values)
          .map(([name, value]) => `${name}: ${value}`)
          .join("\n")}
      </pre>
    ) : null;
  return (
    <Card title={webhook ? "Request" : command ? "Command" : "Queue"} actions={text && <CopyButton text={text} label={webhook ? "Copy as curl" : "Copy the command"}>{webhook ? "Copy as curl" : "Copy"}</CopyButton>}>
      <div class="body">
        <Facts
          facts={[
            ["URL", webhook && <code>{`${webhook.method ?? "POST"} ${webhook.url}`}</code>],
            ["Headers", pairs(webhook?.headers)],
            ["Content type", webhook?.content_type],
            ["Signed with", webhook?.secret_ref],
            ["Command", command && <pre>{command.run}</pre>],
            ["Environment", pairs(command?.env)],
            ["User", command?.user],
            ["Queue", queue?.name ?? (command && (command.queue ?? "default"))],
            ["Handler", queue?.handler],
            ["Payload", payload !== undefined && payload !== null && <pre class="payload">{JSON.stringify(payload, null, 2)}</pre>],
            ["Attempts", definition.retry?.max_attempts && `at most ${plural(definition.retry.max_attempts, "attempt")}`],
          ]}
        />
      </div>
    </Card>
  );
}
