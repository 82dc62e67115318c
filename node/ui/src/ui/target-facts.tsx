/** What a target runs, and with which settings. The pages of a schedule and of a firing show it. */

import type { ComponentChildren } from "preact";
import type { Api } from "../api/client";
import { spoken } from "../format";
import { href } from "../router";
import { hasHidden } from "../state";
import { Facts } from "./layout";
import { secretText, targetText } from "./targets";

type Texts = Record<string, string> | null | undefined;

function pairs(texts: Texts, secrets?: Texts): ComponentChildren {
  const lines = [
    ...Object.entries(texts ?? {}).map(([name, value]) => `${name}: ${value}`),
    ...Object.entries(secrets ?? {}).map(([name, secret]) => `${name}: ${secretText(secret)}`),
  ];
  return lines.length > 0 && <pre>{lines.join("\n")}</pre>;
}

interface TargetFactsProps {
  target: Api["Target"];
  payload: unknown;
  /** More facts, before those of the target. */
  first?: [string, ComponentChildren][];
}

export function TargetFacts({ target, payload, first = [] }: TargetFactsProps) {
  const { command, webhook, queue, ping, backup } = target;
  const workers = command ?? queue;
  return (
    <>
      <pre class="target-code">{targetText(target)}</pre>
      <Facts
        facts={[
          ...first,
          ["Queue", workers && <a href={href(["workers"])}>{command?.queue ?? queue?.name ?? "default"}</a>],
          ["Limited by queue", webhook?.queue && <a href={href(["workers"])}>{webhook.queue}</a>],
          ["Workers", workers?.deliver === "every_worker" && "Every worker runs it"],
          ["Worker labels", pairs(workers?.worker_labels)],
          ["Priority", workers?.priority || null],
          ["User", command?.user],
          ["Directory", command?.working_dir],
          ["Environment", pairs(command?.env, command?.secret_env)],
          ["Environment files", command?.env_file?.length ? <pre>{command.env_file.join("\n")}</pre> : null],
          ["Runs as", command?.systemd && "A systemd service, without a shell"],
          ["Input", command?.stdin && <pre>{command.stdin}</pre>],
          ["Succeeds with", command?.success_codes?.length ? `Exit code 0, ${command.success_codes.join(", ")}` : null],
          ["Memory limit", command?.max_memory],
          ["CPU time limit", command?.max_cpu_time && spoken(command.max_cpu_time)],
          ["Headers", pairs(webhook?.headers, webhook?.secret_headers)],
          ["Hidden values", hasHidden(target) && "Only a token with the scope write sees them"],
          ["Content type", webhook?.content_type],
          ["Signed with", webhook?.secret_ref],
          ["Grace period", ping?.grace && spoken(ping.grace)],
          ["Backups kept", backup?.keep],
          ["Payload", payload != null && <pre>{JSON.stringify(payload, null, 2)}</pre>],
        ]}
      />
    </>
  );
}
