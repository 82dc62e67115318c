/** The audit log: each change, with its user, time and address. */

import { useState } from "preact/hooks";
import { type Api, getPages } from "../api/client";
import { Select } from "../form/fields";
import { choicesOf, clock, day, plural, zoneLabel } from "../format";
import { useDebounced, useLoad } from "../load";
import { params, setParams } from "../router";
import { now } from "../state";
import { Button, Choices, CopyButton } from "../ui/controls";
import { Export, EXPORTED_PAGES } from "../ui/csv";
import { Card, Empty, Facts, Page, Show } from "../ui/layout";
import { Dialog } from "../ui/overlays";
import { ScheduleFilter } from "../ui/schedule-filter";
import { Table } from "../ui/table";
import { Change, OPERATIONS, operationText } from "./audit/changes";
import "../styles/operations.css";

type Entry = Api["AuditEntry"];

const DAYS: Record<string, number> = { day: 1, week: 7, month: 30 };
const PAGE = 100;
const MAX_PAGES = 10;
/** The changes that a row shows. The details have all. */
const SHOWN = 3;

const EXPORTED: Record<string, (entry: Entry) => string | number> = {
  at: ({ at }) => at,
  user: ({ user }) => user,
  address: ({ address }) => address,
  node: ({ node }) => node,
  operation: ({ operation }) => operation,
  schedules: ({ schedules }) => Object.values(schedules ?? {}).join(" "),
  changes: ({ changes }) => JSON.stringify(changes),
  more_changes: ({ more_changes: more }) => more,
};

export function AuditPage() {
  const { user = "", namespace = "", schedule = "", operation = "", range = "" } = Object.fromEntries(params.value);
  const [wanted, setWanted] = useState(PAGE);
  const [open, setOpen] = useState<Entry>();
  const key = useDebounced(JSON.stringify([user, namespace, schedule, operation, range, wanted]));
  const query = () => ({ user, namespace, schedule, operation, since: DAYS[range] && new Date(now.value - DAYS[range] * 86_400_000).toISOString() });
  // With a filter, a page of the API can be short.
  const entries = useLoad(key, (signal) => getPages<Entry>("/v1/audit", { ...query(), limit: PAGE }, signal, MAX_PAGES, (items) => items.length >= wanted), 10_000);
  const isFiltered = Boolean(user || namespace || schedule || operation || range);
  return (
    <Page title="Audit" actions={<Export name="audit" load={(signal) => getPages<Entry>("/v1/audit", query(), signal, EXPORTED_PAGES)} columns={EXPORTED} />}>
      <div class="toolbar">
        <ScheduleFilter />
        <input value={user} aria-label="User" placeholder="User" spellcheck={false} onInput={(event) => setParams({ user: event.currentTarget.value.trim() })} />
        <Select aria-label="Change" value={operation} options={{ "": "All changes", ...OPERATIONS }} onChange={(operation) => setParams({ operation })} />
        <Choices<string> label="Range" value={range} choices={choicesOf({ "": "All", day: "24 h", week: "7 d", month: "30 d" })} onChange={(range) => setParams({ range })} />
      </div>
      <Card>
        <Show of={entries}>
          {({ items, next_page_token }) => (
            <>
              <Table
                label="Changes"
                items={items}
                keyOf={({ position }) => position}
                columns={[
                  {
                    title: `Time (${zoneLabel()})`,
                    cell: ({ at }) => (
                      <time dateTime={at}>
                        {clock(at, true)}
                        <small>{day(at)}</small>
                      </time>
                    ),
                  },
                  {
                    title: "User",
                    cell: ({ user, address, node }) => (
                      <>
                        <strong>{user}</strong>
                        <small>
                          {address} via node {node}
                        </small>
                      </>
                    ),
                  },
                  { title: "Change", class: "widest", cell: (entry) => <Changes of={entry} /> },
                  { title: "", cell: (entry) => <Button data-row kind="quiet" icon="next" label={`Details of ${operationText(entry.operation)}`} onClick={() => setOpen(entry)} /> },
                ]}
              >
                <Empty title={isFiltered ? "No change matches" : "No changes"}>
                  {isFiltered ? (
                    <Button onClick={() => setParams({ user: null, namespace: null, schedule: null, operation: null, range: null })}>Clear the filters</Button>
                  ) : (
                    <p>Each change that a user makes appears here.</p>
                  )}
                </Empty>
              </Table>
              {next_page_token && (
                <p class="more">
                  <Button onClick={() => setWanted(wanted + PAGE)}>Show older changes</Button>
                </p>
              )}
            </>
          )}
        </Show>
      </Card>
      {open && <Details of={open} onClose={() => setOpen(undefined)} />}
    </Page>
  );
}

function Changes({ of: entry }: { of: Entry }) {
  const rest = entry.changes.length + entry.more_changes - SHOWN;
  return (
    <>
      {entry.changes.slice(0, SHOWN).map((row) => (
        <Change key={row.position} row={row} names={entry.schedules ?? {}} fields={entry.fields ?? {}} />
      ))}
      {rest > 0 && <small>and {plural(rest, "more change")}</small>}
    </>
  );
}

function Details({ of: entry, onClose }: { of: Entry; onClose: () => void }) {
  const text = JSON.stringify(entry.changes, null, 2);
  return (
    <Dialog title={operationText(entry.operation)} kind="side" onClose={onClose}>
      <Facts
        facts={[
          ["User", entry.user],
          ["Time", `${day(entry.at)} ${clock(entry.at, true)} ${zoneLabel(entry.at)}`],
          ["Address", entry.address],
          ["Node", entry.node],
          ["Ledger position", <code>{entry.position}</code>],
        ]}
      />
      <header>
        <h3>{plural(entry.changes.length + entry.more_changes, "ledger row")}</h3>
        <CopyButton text={text}>Copy</CopyButton>
      </header>
      <pre class="code">{text}</pre>
      {entry.more_changes > 0 && <p class="muted">The first {entry.changes.length} are shown. The ledger has all of them.</p>}
    </Dialog>
  );
}
