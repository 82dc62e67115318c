/** Tells the user how to start a worker for a queue, and creates its token. */

import { useState } from "preact/hooks";
import type { Api } from "../../api/client";
import { can, user } from "../../state";
import { Button, Field } from "../../ui/controls";
import { Dialog } from "../../ui/overlays";
import { CommandLine, shellWord, WorkerCommand } from "../../ui/worker-command";
import { NewTokenDialog, TokenValue } from "../settings/tokens";

export function AddWorkerDialog({ queue: first, onClose }: { queue: string; onClose: () => void }) {
  const [text, setText] = useState(first);
  const [isCreating, setCreating] = useState(false);
  const [token, setToken] = useState<Api["Token"]>();
  const queue = text.trim() || "default";
  const needsToken = user.value?.principal !== "anonymous";
  if (token) return <TokenValue of={token} onClose={onClose} />;
  if (isCreating) return <NewTokenDialog queue={queue} onCreated={setToken} onClose={() => setCreating(false)} />;
  return (
    <Dialog title="Add a worker" onClose={onClose}>
      <Field label="Queue">
        {(ids) => (
          <input {...ids} value={text} spellcheck={false} onInput={(event) => setText(event.currentTarget.value)} />
        )}
      </Field>
      {needsToken && (
        <>
          <p>
            The worker needs a token for this queue.{" "}
            {can("admin") ? "Create it here, or" : "Ask an administrator to create it"} on the command line:
          </p>
          <CommandLine
            // A redirection of the command itself would empty the file if the command fails.
            text={`(umask 077; token=$(campanile token create ${shellWord(`${queue}-worker`)} \\\n  --scope ${shellWord(`worker:${queue}`)}) && echo "$token" > worker.token)`}
          />
        </>
      )}
      <WorkerCommand queues={[queue]} needsToken={needsToken} />
      <p class="muted">
        If the jobs of this queue are functions in an application with an SDK, start that application instead.
      </p>
      {needsToken && (
        <footer>
          <Button kind="primary" needs="admin" onClick={() => setCreating(true)}>
            Create a worker token
          </Button>
        </footer>
      )}
    </Dialog>
  );
}
