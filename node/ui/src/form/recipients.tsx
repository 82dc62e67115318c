/** The fields for notification channels, and the button that sends them a test alert. */

import { useState } from "preact/hooks";
import { type Api, send } from "../api/client";
import { Button } from "../ui/controls";
import { CHANNELS, DEFAULT_EVENTS, EVENTS, hasWebhook, tidyChannels } from "../ui/recipients";
import { StatusText } from "../ui/status";
import { Checks, Integer, More, Words } from "./fields";
import { useForm } from "./form";
import { Pairs } from "./pairs";
import { SecretPicker, TextOrSecret } from "./secret";

const LABELS = {
  slack: "Slack webhook URL",
  pagerduty: "PagerDuty routing key",
  webhook: "Webhook URL (alerts as JSON)",
};
const CHAT_HINT = "It also takes the URLs of Microsoft Teams, Discord, Telegram, Google Chat, Mattermost and ntfy.";

/** `at` is the place of an object `notify`. */
export function RecipientFields({ at, events = EVENTS }: { at: string; events?: Record<string, string> }) {
  return (
    <>
      <Words at={`${at}/email`} label="E-mail addresses" placeholder="ops@example.com, …" />
      {(Object.keys(CHANNELS) as (keyof typeof CHANNELS)[]).map((channel) => (
        <TextOrSecret
          key={channel}
          at={`${at}/${channel}`}
          secretAt={`${at}/secrets/${channel}`}
          label={LABELS[channel]}
          hint={channel === "slack" && CHAT_HINT}
        />
      ))}
      {hasWebhook(useForm().get(at)) && (
        <More title="Signature and headers of the alert webhook">
          <SecretPicker at={`${at}/webhook_secret_ref`} label="Signing secret for alerts" />
          <Pairs at={`${at}/webhook_secret_headers`} onlySecrets label="Alert headers" unit="alert header" />
        </More>
      )}
      <Checks at={`${at}/on`} label="Send an alert if" options={events} initial={DEFAULT_EVENTS} />
      <Integer at={`${at}/after_failures`} label="Failures in a row before an alert" placeholder="1" />
    </>
  );
}

/** `request` selects the recipients. The result for each one appears beside the button. */
export function TestMessage({ request }: { request: Partial<Api["NotifyTestRequest"]> }) {
  const [results, setResults] = useState<Api["NotifyTestResult"][]>();
  const test = async () => {
    setResults(undefined);
    const body = { ...request, notify: request.notify && tidyChannels(request.notify) };
    setResults((await send<Api["NotifyTestResponse"]>("POST", "/v1/notify/test", { body })).items);
  };
  return (
    <div class="test-message">
      <Button icon="bell" needs="operate" action={test}>
        Send a test alert
      </Button>
      <div role="status">
        {results?.length === 0 && "No notification channel is set up."}
        {results?.map(({ channel, recipient, error }) => (
          <p key={`${channel} ${recipient}`}>
            <StatusText status={error ? "failed" : "ok"}>{error ? "Not sent" : "Sent"}</StatusText> to {recipient}
            {error && `: ${error}`}
          </p>
        ))}
      </div>
    </div>
  );
}
