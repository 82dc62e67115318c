/** The settings of this browser, the signed-in user, and the pages for what the cluster stores. */

import type { Signal } from "@preact/signals";
import { send } from "../api/client";
import { choicesOf, clock, zoneLabel } from "../format";
import { density, now, theme, user, zone } from "../state";
import { Button, Choices } from "../ui/controls";
import { Ago, Card, Facts, Page } from "../ui/layout";
import { Calendars } from "./settings/calendars";
import { Maintenance } from "./settings/maintenance";
import { Namespaces } from "./settings/namespaces";
import { Recipients } from "./settings/recipients";
import { Secrets } from "./settings/secrets";
import { Tokens } from "./settings/tokens";
import "../styles/operations.css";

const TABS = new Map([
  ["maintenance", Maintenance],
  ["recipients", Recipients],
  ["secrets", Secrets],
  ["calendars", Calendars],
  ["namespaces", Namespaces],
  ["tokens", Tokens],
]);

export function SettingsPage({ tab = "" }: { tab?: string }) {
  const Content = TABS.get(tab) ?? General;
  return (
    <Page title="Settings">
      <Content />
    </Page>
  );
}

function General() {
  if (!user.value) return null;
  const { principal, scopes, namespaces, expires_at: expires } = user.value;
  const signOut = async () => {
    await send("DELETE", "/v1/session");
    // This drops everything that the page has loaded.
    location.reload();
  };
  const isBound = namespaces.length > 0;
  return (
    <div class="grid">
      <Card title="Display">
        <div class="body settings">
          <Setting
            title="Time zone"
            of={zone}
            labels={{ local: "Local", utc: "UTC", schedule: "Per schedule" }}
            hint={`Now it is ${clock(now.value, true)} ${zoneLabel(now.value)}`}
          />
          <Setting title="Theme" of={theme} labels={{ system: "System", light: "Light", dark: "Dark" }} />
          <Setting title="Rows" of={density} labels={{ normal: "Normal", compact: "Compact" }} />
        </div>
      </Card>
      <Card title="User" actions={principal !== "anonymous" && <Button action={signOut}>Sign out</Button>}>
        <div class="body">
          <Facts
            facts={[
              ["Name", principal],
              ["Scopes", scopes.join(", ")],
              ["Namespaces", isBound ? namespaces.join(", ") : "All"],
              ["Expires", expires && <Ago at={expires} />],
              ["Access", principal === "anonymous" && "You have started this node, so you need no token."],
            ]}
          />
        </div>
      </Card>
    </div>
  );
}

function Setting<T extends string>(props: { title: string; hint?: string; of: Signal<T>; labels: Record<T, string> }) {
  const { title, hint, of, labels } = props;
  return (
    <div>
      <div>
        <strong>{title}</strong>
        {hint && <small>{hint}</small>}
      </div>
      <Choices label={title} value={of.value} choices={choicesOf(labels)} onChange={(to) => (of.value = to)} />
    </div>
  );
}
