/** The shell: navigation, the state of the cluster, banners, and the page for the current address. */

import { useLayoutEffect, useRef } from "preact/hooks";
import { lostSince } from "./api/live";
import { recoverFocus } from "./focus";
import { clock, duration, zoneLabel } from "./format";
import { AuditPage } from "./pages/audit";
import { BackfillsPage } from "./pages/backfills";
import { ClusterPage } from "./pages/cluster";
import { DeadLettersPage } from "./pages/dead-letters";
import { FiringPage } from "./pages/firing";
import { FiringsPage } from "./pages/firings";
import { IncidentPage } from "./pages/incident";
import { MissedPage } from "./pages/missed";
import { QueuesPage } from "./pages/queues";
import { ReportPage } from "./pages/report";
import { SchedulePage } from "./pages/schedule";
import { SchedulesPage } from "./pages/schedules";
import { SettingsPage } from "./pages/settings";
import { SignInPage } from "./pages/sign-in";
import { UpcomingPage } from "./pages/upcoming";
import { VerifyPage } from "./pages/verify";
import { manualHref } from "./manual";
import { href, parts, path } from "./router";
import { canOpen, currentSection, sections } from "./sections";
import { can, cluster, now, theme, user, zone } from "./state";
import { Boundary } from "./ui/boundary";
import { Button } from "./ui/controls";
import { Icon } from "./ui/icons";
import { sentence } from "./ui/incident";
import { Empty, Page } from "./ui/layout";
import { RestoreBanner } from "./ui/maintenance";
import { Palette, PaletteButton } from "./ui/palette";
import { Shortcuts } from "./ui/shortcuts";
import { Toasts } from "./ui/toasts";
import { alarm, check } from "./vitals";

function Route() {
  const [page, first, second] = parts.value;
  if (!canOpen(path.value)) {
    return (
      <Page title="No access">
        <Empty title="Your token cannot open this page">
          <a href={href(["settings"])}>See its scopes and namespaces, or sign out</a>
        </Empty>
      </Page>
    );
  }
  switch (page) {
    case "schedules":
      return second ? <SchedulePage name={`${first}/${second}`} /> : <SchedulesPage />;
    case "incidents":
      return first ? <IncidentPage id={first} /> : <SchedulesPage />;
    case "upcoming":
      return <UpcomingPage />;
    case "firings":
      return first ? <FiringPage id={first} /> : <FiringsPage />;
    case "missed":
      return <MissedPage />;
    case "dead-letters":
      return <DeadLettersPage />;
    case "backfills":
      return <BackfillsPage />;
    case "report":
      return <ReportPage />;
    case "workers":
    case "queues":
      return <QueuesPage />;
    case "cluster":
      return <ClusterPage />;
    case "verify":
      return <VerifyPage />;
    case "audit":
      return <AuditPage />;
    case "settings":
      return <SettingsPage tab={first} />;
    default:
      return (
        <Page title="Not found">
          <Empty title="This page does not exist">
            <a href={href(["schedules"])}>All schedules</a>
          </Empty>
        </Page>
      );
  }
}

export function App() {
  // On the first page, Tab begins at the top, as in any document.
  const isFirst = useRef(true);
  useLayoutEffect(() => {
    if (!isFirst.current) recoverFocus();
    isFirst.current = false;
  }, [path.value]);
  if (user.value === null) return <SignInPage />;
  if (user.value === undefined) return <Banner />;
  return (
    <>
      <a class="skip" href="#main" onClick={(event) => (event.preventDefault(), document.getElementById("main")?.focus())}>
        Skip to the content
      </a>
      <header class="bar">
        <a class="brand" href={href(["schedules"])}>
          <Logo />
          Campanile
        </a>
        <nav aria-label="Pages">
          {sections.value.map(({ title, pages }) => (
            <a key={title} href={`#${pages[0]?.path}`} aria-current={title === currentSection.value?.title ? "true" : undefined}>
              {title}
            </a>
          ))}
        </nav>
        <div class="bar-end">
          {can("read") && <PaletteButton />}
          {cluster.value && <ClusterBadge />}
          <a class="pill clock" href={href(["settings"])} title={`Signed in as ${user.value.principal}. Time zone and theme`}>
            <strong>{clock(now.value, true)}</strong> {zone.value === "utc" ? "UTC" : zoneLabel(now.value)}
          </a>
          <a class="button quiet icon-only" href={manualHref.value} target="_blank" rel="noopener" aria-label="Manual" title="This page in the manual">
            <Icon name="help" />
          </a>
          <ThemeButton />
        </div>
      </header>
      <Banner />
      {can("read") && <RestoreBanner />}
      <Boundary key={path.value}>
        <Route />
      </Boundary>
      {can("read") && <Palette />}
      <Shortcuts />
      <Toasts />
    </>
  );
}

export function Logo() {
  return (
    <svg class="logo" viewBox="0 0 20 20" width="20" height="20" fill="none" stroke="currentColor" stroke-width="2" stroke-linecap="round" stroke-linejoin="round" aria-hidden="true">
      <path d="M10 1.5 3.5 7v11.5h13V7z M10 8v3.5l2 1.5" />
    </svg>
  );
}

/** One dot for each node; the leader has a ring. */
function ClusterBadge() {
  const { nodes, leader, tolerates_failures: spare } = cluster.value!;
  const up = nodes.filter((node) => node.reachable !== false && !node.problem).length;
  const status = alarm.value ? "failed" : up < nodes.length || spare === 0 && nodes.length > 1 ? "late" : "ok";
  return (
    <a class={`pill cluster-badge ${status}`} href={href(["cluster"])} title={alarm.value?.detail ?? cluster.value!.summary}>
      <span class="dots" aria-hidden="true">
        {nodes.map((node) => (
          <i key={node.id} class={`${node.reachable === false || node.problem ? "failed" : "ok"} ${node.id === leader ? "leader" : ""}`} />
        ))}
      </span>
      <strong class="badge-text">
        {alarm.value?.title ?? `${up} of ${nodes.length} up`}
      </strong>
    </a>
  );
}

function ThemeButton() {
  const next = { system: "light", light: "dark", dark: "system" } as const;
  const icons = { system: "system", light: "sun", dark: "moon" } as const;
  return <Button kind="quiet" icon={icons[theme.value]} label={`Theme: ${theme.value}`} onClick={() => (theme.value = next[theme.value])} />;
}

/** Says why no jobs run, or why the page is old. */
function Banner() {
  const found = alarm.value;
  if (found) {
    return (
      <div class="banner failed" role="alert">
        <Icon name="warning" />
        <p>
          {/* A screen reader must not repeat it each second. */}
          <strong aria-live="off">{found.title}</strong> {sentence(found.detail)}
        </p>
        <Button kind="plain" class="wide-only" action={check}>
          Try again
        </Button>
      </div>
    );
  }
  const age = lostSince.value === null ? 0 : now.value - lostSince.value;
  if (age < 3_000) return null;
  return (
    <div class="banner late" role="status">
      <Icon name="warning" /> Live updates stopped {duration(age)} ago. Reconnecting …
    </div>
  );
}
