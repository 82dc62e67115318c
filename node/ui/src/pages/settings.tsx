/** The settings of this browser, the signed-in user, and the pages for what the cluster stores. */

import type { ComponentChildren } from "preact";
import { send } from "../api/client";
import { clock, zoneLabel } from "../format";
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
          <Setting title="Time zone" hint={`Now it is ${clock(now.value, true)} ${zoneLabel(now.value)}`}>
            <Choices
              label="Time zone"
              value={zone.value}
              choices={[
                { value: "local", label: "Local" },
                { value: "utc", label: "UTC" },
                { value: "schedule", label: "Per schedule" },
              ]}
              onChange={(value) => (zone.value = value)}
            />
          </Setting>
          <Setting title="Theme">
            <Choices
              label="Theme"
              value={theme.value}
              choices={[
                { value: "system", label: "System" },
                { value: "light", label: "Light" },
                { value: "dark", label: "Dark" },
              ]}
              onChange={(value) => (theme.value = value)}
            />
          </Setting>
          <Setting title="Rows">
            <Choices
              label="Rows"
              value={density.value}
              choices={[
                { value: "normal", label: "Normal" },
                { value: "compact", label: "Compact" },
              ]}
              onChange={(value) => (density.value = value)}
            />
          </Setting>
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
              [
                "Access",
                principal === "anonymous" && "This node requires no token, so everyone on its machine has full access.",
              ],
            ]}
          />
        </div>
      </Card>
    </div>
  );
}

function Setting({ title, hint, children }: { title: string; hint?: string; children: ComponentChildren }) {
  return (
    <div>
      <div>
        <strong>{title}</strong>
        {hint && <small>{hint}</small>}
      </div>
      {children}
    </div>
  );
}
