/** The frame of a page: its heading, its cards, and the placeholders for data that is missing. */

import type { ComponentChildren } from "preact";
import { useEffect } from "preact/hooks";
import type { ApiError } from "../api/client";
import { dateTime, relative, zoneLabel } from "../format";
import type { Loaded } from "../load";
import { path, returnIfVisited } from "../router";
import { currentSection, tabs } from "../sections";
import { now } from "../state";
import { alarm, pageTitle } from "../vitals";
import { Boundary } from "./boundary";
import { Button } from "./controls";
import { Icon, type IconName } from "./icons";

interface PageProps {
  title: string;
  /** Replaces the title in the heading. */
  heading?: ComponentChildren;
  back?: string;
  /** Stands beside the heading. */
  aside?: ComponentChildren;
  actions?: ComponentChildren;
  children: ComponentChildren;
}

/** If the page has others beside it, their tabs stand in place of the heading. */
export function Page({ title, heading = title, back, aside, actions, children }: PageProps) {
  useEffect(() => void (pageTitle.value = title), [title]);
  const hasTabs = tabs.value.length > 0;
  return (
    <main id="main" tabIndex={-1}>
      <div class={`page-head ${hasTabs ? "with-tabs" : ""}`}>
        {back && (
          <a class="button quiet icon-only back" href={back} onClick={returnIfVisited} aria-label="Back" title="Back">
            <Icon name="back" />
          </a>
        )}
        <h1 class={hasTabs ? "visually-hidden" : ""}>{heading}</h1>
        {hasTabs && (
          <nav class="tabs" aria-label={currentSection.value?.title}>
            {tabs.value.map((tab) => (
              <a key={tab.path} href={`#${tab.path}`} aria-current={tab.path === path.value ? "page" : undefined}>
                {tab.title}
              </a>
            ))}
          </nav>
        )}
        {aside}
        {actions && <div class="actions">{actions}</div>}
      </div>
      {children}
    </main>
  );
}

/** A line about the state of what the page shows, with a link to where it can be changed. */
export function Notice({ icon, status = "", link, action, children }: { icon: IconName; status?: string; link?: [href: string, text: string]; action?: ComponentChildren; children: ComponentChildren }) {
  return (
    <div class={`page-notice ${status}`}>
      <Icon name={icon} />
      <div>{children}</div>
      {link && <a href={link[0]}>{link[1]}</a>}
      {action}
    </div>
  );
}

export function Card({ title, actions, children, class: name = "" }: { title?: string; actions?: ComponentChildren; children: ComponentChildren; class?: string }) {
  return (
    <section class={`card ${name}`} aria-label={title}>
      {title && (
        <header>
          <h2>{title}</h2>
          <div class="actions">{actions}</div>
        </header>
      )}
      <Boundary>{children}</Boundary>
    </section>
  );
}

/** Shows the data when it is there; before that a placeholder, or the error with a way on. */
export function Show<T>({ of, children }: { of: Loaded<T>; children: (data: T) => ComponentChildren }) {
  // The banner says the same for the whole page.
  const stale = of.error && !alarm.value && <p class="notice failed" role="status">This may be out of date: {of.error.message}</p>;
  if (of.data !== undefined) return <>{stale}{children(of.data)}</>;
  if (of.error) return <Failure error={of.error} retry={of.reload} />;
  return (
    <div class="loading" role="status">
      Loading …
    </div>
  );
}

export function Failure({ error, retry }: { error: ApiError; retry?: () => Promise<void> }) {
  return (
    <div class="empty" role="alert">
      <Icon name="warning" />
      <p>{error.message}</p>
      {error.missingNodes.length > 0 && <p>Missing: {error.missingNodes.join(", ")}</p>}
      {retry && (
        <Button icon="refresh" action={retry}>
          Try again
        </Button>
      )}
    </div>
  );
}

/** The placeholder for an empty list. Its children describe the items, and how to create one. */
export function Empty({ title, children }: { title: string; children?: ComponentChildren }) {
  return (
    <div class="empty">
      <h2>{title}</h2>
      {children}
    </div>
  );
}

/** A moment relative to now. The tooltip has the date, the time and the zone. */
export function Ago({ at, own }: { at: string | null | undefined; own?: string }) {
  if (!at) return <>–</>;
  return (
    <time dateTime={at} title={`${dateTime(at, own)} ${zoneLabel(at, own)}`}>
      {relative(Date.parse(at), now.value)}
    </time>
  );
}

/** When something was done, and by whom. */
export const Done = ({ at, by }: { at: string; by: string }) => (
  <>
    <Ago at={at} />
    <small>by {by}</small>
  </>
);

/** Pairs of a term and its value. Pairs without a value are left out. */
export function Facts({ facts }: { facts: [string, ComponentChildren][] }) {
  const present = facts.filter(([, value]) => ![null, undefined, false, ""].includes(value as null));
  return (
    <dl class="facts">
      {present.map(([term, value]) => (
        <div key={term}>
          <dt>{term}</dt>
          <dd>{value}</dd>
        </div>
      ))}
    </dl>
  );
}

/** A row of numbers, each with a title above and a note below. */
export function Figures({ figures }: { figures: [title: string, value: ComponentChildren, note?: ComponentChildren][] }) {
  return (
    <dl class="strip">
      {figures.map(([title, value, note]) => (
        <div key={title}>
          <dt>{title}</dt>
          <dd>
            <strong>{value}</strong>
            <small>{note}</small>
          </dd>
        </div>
      ))}
    </dl>
  );
}
