/** The form of the editor: the name, the target and the time. All other fields of a definition are folded. */

import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import type { Api } from "../api/client";
import { qualified } from "../api/names";
import { Check, More, Name, Row, Text } from "../form/fields";
import { useForm, useSwitch, useUnfold } from "../form/form";
import { Pairs } from "../form/pairs";
import { Payload } from "../form/payload";
import { RecipientFields, TestMessage } from "../form/recipients";
import { choicesOf } from "../format";
import { can } from "../state";
import { Choices } from "../ui/controls";
import { recipientsOf, SCHEDULE_EVENTS } from "../ui/recipients";
import { kindOf, TARGETS, type TargetKind } from "../ui/targets";
import { Concurrency, FollowUps, keyPointer, Retries } from "./policies";
import { EMPTY_TARGETS, TARGET_FIELDS } from "./targets";
import { Times } from "./times";

const AUDIENCES = { inherited: "Channels of the namespace", own: "Custom channels", none: "No alerts" };

function Section({ title, children }: { title: string; children: ComponentChildren }) {
  return (
    <fieldset class="section">
      <legend>{title}</legend>
      {children}
    </fieldset>
  );
}

export function DefinitionFields({ isNew, preview }: { isNew: boolean; preview: ComponentChildren }) {
  return (
    <>
      {isNew && <Name at="/name" label="Name" placeholder="namespace/name" required />}
      <Section title="What to run">
        <Target />
      </Section>
      <Section title="When">
        <Times preview={preview} isNew={isNew} />
      </Section>
      <Section title="More options">
        <More title="Retries and deadline">
          <Retries />
        </More>
        <More title="Overlapping and missed runs">
          <Concurrency />
        </More>
        <More title="Alerts">
          <Alerts />
        </More>
        <More title="Follow-up jobs">
          <FollowUps at="/on_success" unit="follow-up on success" />
          <FollowUps at="/on_failure" unit="follow-up on failure" />
        </More>
        <More title="Display name, description and labels">
          <Text at="/display_name" label="Display name" hint="Lists show it below the name." />
          <Text at="/description" label="Description" rows={2} />
          <Pairs at="/labels" label="Labels" unit="label" hint="The labels owner and team are shown as the owner." />
        </More>
      </Section>
    </>
  );
}

function Target() {
  const { get, set } = useForm();
  const kind = kindOf(get("/target"));
  const switchTo = useSwitch(kind);
  const change = (to: TargetKind) => {
    const key = get(keyPointer(kind));
    set(keyPointer(kind), undefined);
    // Only a command can have `retry_on`.
    switchTo(to, { "/target": { [to]: EMPTY_TARGETS[to] }, "/retry_on": undefined });
    set(keyPointer(to), key);
  };
  // Without a content type, a text is sent with the quotes of JSON.
  const changeFormat = (format: string) => {
    const at = "/target/webhook/content_type";
    if (kind === "webhook" && (get(at) ?? "text/plain") === "text/plain")
      set(at, format === "text" ? "text/plain" : undefined);
  };
  const Fields = TARGET_FIELDS[kind];
  const choices = choicesOf(TARGETS).filter(({ value }) => value !== "backup" || value === kind || can("admin"));
  return (
    <>
      <Choices label="What to run" value={kind} choices={choices} onChange={change} />
      <Fields at={`/target/${kind}`}>
        <Payload at="/payload" label={kind === "webhook" ? "Body" : "Payload"} onFormat={changeFormat} />
      </Fields>
    </>
  );
}

function Alerts() {
  const { get } = useForm();
  const notify = get<Api["Notify"]>("/notify");
  const [audience, setAudience] = useState<keyof typeof AUDIENCES>(
    notify ? (recipientsOf(notify).length > 0 || notify.inherit ? "own" : "none") : "inherited",
  );
  useUnfold(audience !== "inherited");
  const switchTo = useSwitch(audience);
  const change = (to: typeof audience) => {
    setAudience(to);
    switchTo(to, { "/notify": to === "inherited" ? undefined : {} });
  };
  const [namespace] = qualified(get<string>("/name") ?? "").split("/");
  return (
    <>
      <Choices label="Notification channels" value={audience} choices={choicesOf(AUDIENCES)} onChange={change} />
      {audience === "own" && <RecipientFields at="/notify" events={SCHEDULE_EVENTS} />}
      {audience === "own" && <Check at="/notify/inherit" label="Also send alerts to the inherited channels" />}
      {audience !== "none" && <TestMessage request={{ namespace, notify }} />}
      <Row>
        <Text at="/expect_success_within" label="Alert if no run succeeds within" placeholder="such as 26h" />
        <Text at="/expect_duration" label="Alert if an attempt takes longer than" placeholder="such as 20m" />
      </Row>
    </>
  );
}
