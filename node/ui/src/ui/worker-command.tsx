/** The command line that starts a worker for this cluster. */

import { urlOf } from "../api/client";
import { quote } from "../copy-as";
import { cluster } from "../state";
import { CopyButton } from "./controls";

/** Quotes a word only if a shell would change it. */
export const shellWord = (word: string) => (/^[\w.,:/-]+$/.test(word) ? word : quote(word));

export function CommandLine({ text }: { text: string }) {
  return (
    <div class="one-time">
      <pre>{text}</pre>
      <CopyButton text={text} label="Copy the command" />
    </div>
  );
}

/** Returns all nodes if the browser uses one directly. Behind a proxy, their own addresses may be unreachable. */
function endpoints(): string[] {
  const own = urlOf("/").replace(/\/$/, "");
  const nodes = cluster.value?.nodes.map(({ api_address: address }) => address) ?? [];
  return nodes.includes(own) ? nodes : [own];
}

export function WorkerCommand({ queues, needsToken }: { queues: string[]; needsToken: boolean }) {
  const lines = [
    ["campanile worker", ...queues.map((queue) => `--queue ${shellWord(queue)}`)].join(" "),
    ...endpoints().map((endpoint) => `--endpoint ${shellWord(endpoint)}`),
    ...(needsToken ? ["--token-file worker.token"] : []),
  ];
  return (
    <>
      <p>
        On the machine that should run the commands,{" "}
        {needsToken && (
          <>
            save the token as <code>worker.token</code> and{" "}
          </>
        )}
        start the worker:
      </p>
      <CommandLine text={lines.join(" \\\n  ")} />
      {location.protocol === "https:" && (
        <p class="muted">
          If the cluster has its own certificate authority, add <code>--ca-file ca.pem</code>.
        </p>
      )}
    </>
  );
}
