/** The fields of each kind of target. `at` is its place: in the target of the schedule, or in a follow-up. */

import type { ComponentChildren } from "preact";
import { Check, Choice, Integer, More, Row, Text } from "../form/fields";
import { parseIntegers } from "../form/input";
import { Pairs } from "../form/pairs";
import { QueuePicker } from "../form/pickers";
import { SecretPicker, TextOrSecret } from "../form/secret";

interface TargetProps {
  at: string;
  /** The field for the payload, which belongs to the schedule. */
  children?: ComponentChildren;
}

const METHODS = { POST: "POST", PUT: "PUT", PATCH: "PATCH", GET: "GET", DELETE: "DELETE" };

/** A path can have spaces, so only commas separate them. */
const paths = (text: string) => text.split(",").flatMap((path) => path.trim() || []);

/** A target of each kind as the user starts with it. */
export const EMPTY_TARGETS = {
  command: { run: "" },
  webhook: { url: "" },
  queue: { name: "" },
  ping: {},
  backup: { to: "" },
};

function Workers({ at }: TargetProps) {
  return (
    <>
      <Row>
        <Choice
          at={`${at}/deliver`}
          label="Runs on"
          options={{ one_worker: "One worker", every_worker: "Every worker" }}
        />
        <Integer at={`${at}/priority`} label="Priority" placeholder="0" hint="From -100 to 100. Higher starts first." />
      </Row>
      <Pairs at={`${at}/worker_labels`} label="Required worker labels" unit="worker label" />
    </>
  );
}

function Command({ at, children }: TargetProps) {
  return (
    <>
      <Text at={`${at}/run`} label="Command line" rows={2} mono required />
      <More title="Queue, timeout, environment and more">
        <Row>
          <QueuePicker at={`${at}/queue`} label="Worker queue" placeholder="default" />
          <Text at={`${at}/timeout`} label="Timeout per attempt" placeholder="none, or such as 30m" />
        </Row>
        <Pairs at={`${at}/env`} secretsAt={`${at}/secret_env`} label="Environment" unit="variable" />
        <More title="User, directory, input, exit codes, limits and workers">
          <Row>
            <Text at={`${at}/user`} label="Run as user" placeholder="the worker's user" />
            <Text at={`${at}/working_dir`} label="Working directory" />
          </Row>
          <Check at={`${at}/shell`} label="Run the command with /bin/sh" initial />
          <Check at={`${at}/systemd`} label="The command consists of systemd service lines, such as ExecStart=" />
          <Text
            at={`${at}/env_file`}
            label="Environment files"
            placeholder="such as /etc/default/backup, -/etc/app/*.env"
            hint="Read like EnvironmentFile= in systemd. A leading - makes a file optional."
            parse={paths}
          />
          <Text
            at={`${at}/success_codes`}
            label="Exit codes that count as success"
            placeholder="only 0"
            hint="In addition to 0, such as 1 for grep or 24 for rsync"
            parse={parseIntegers}
          />
          {children}
          <Text at={`${at}/stdin`} label="Standard input" rows={2} mono placeholder="the payload" />
          <Row>
            <Text at={`${at}/max_memory`} label="Memory limit" placeholder="none, or such as 512MiB" />
            <Text at={`${at}/max_cpu_time`} label="CPU time limit" placeholder="none, or such as 5m" />
          </Row>
          <Workers at={at} />
        </More>
      </More>
    </>
  );
}

function Webhook({ at, children }: TargetProps) {
  const isFollowUp = !at.startsWith("/target/");
  return (
    <>
      <div class="field-row short-first">
        <Choice at={`${at}/method`} label="Method" options={METHODS} />
        <TextOrSecret at={`${at}/url`} secretAt={`${at}/secret_url`} label="URL" placeholder="https://" />
      </div>
      <More title="Headers, body, signature and timeout">
        <Pairs at={`${at}/headers`} secretsAt={`${at}/secret_headers`} label="Headers" unit="header" />
        {children}
        <Row>
          <Text at={`${at}/content_type`} label="Content type" placeholder="application/json" />
          <SecretPicker at={`${at}/secret_ref`} label="Signing secret" />
          <Text
            at={`${at}/timeout`}
            label="Timeout per attempt"
            placeholder={isFollowUp ? "30s" : "Default"}
            hint={!isFollowUp && "By default, the time between two runs, from 1 to 10 minutes"}
          />
        </Row>
        <Row>
          <Text at={`${at}/queue`} label="Queue" hint="Its rate and concurrency limits apply. No worker is needed." />
          <Integer at={`${at}/priority`} label="Priority" placeholder="0" hint="In that queue, from -100 to 100." />
        </Row>
        <Check at={`${at}/cloud_events`} label="Add CloudEvents headers" />
      </More>
    </>
  );
}

function Queue({ at, children }: TargetProps) {
  return (
    <>
      <Row>
        <QueuePicker at={`${at}/name`} label="Queue" required hint="Your own workers take their jobs from it." />
        <Text
          at={`${at}/handler`}
          label="Handler"
          hint="The function to call. By default, the schedule's name selects it."
        />
      </Row>
      <More title="Payload, priority and workers">
        {children}
        <Workers at={at} />
      </More>
    </>
  );
}

function Ping({ at }: TargetProps) {
  const hint =
    "A heartbeat monitor: the job runs elsewhere and calls a secret URL, which you get after saving. A run fails if no ping arrives within the grace period.";
  return <Text at={`${at}/grace`} label="Grace period" placeholder="1h" hint={hint} />;
}

function Backup({ at }: TargetProps) {
  const hint = "Writes a backup of the whole cluster. The directory must exist on each node.";
  return (
    <>
      <Text
        at={`${at}/to`}
        label="Directory or bucket"
        placeholder="/mnt/backups or s3://bucket/prefix"
        required
        hint={hint}
      />
      <More title="Retention and timeout">
        <Row>
          <Integer at={`${at}/keep`} label="Backups to keep" placeholder="7" />
          <Text at={`${at}/timeout`} label="Timeout per attempt" placeholder="15m" />
        </Row>
      </More>
    </>
  );
}

export const TARGET_FIELDS = { command: Command, webhook: Webhook, queue: Queue, ping: Ping, backup: Backup };
