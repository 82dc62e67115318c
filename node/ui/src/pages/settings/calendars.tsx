/** Calendars: dates on which schedules do not run. */

import { useState } from "preact/hooks";
import { type Api, get } from "../../api/client";
import { count, dateTime, plural } from "../../format";
import { useLoad } from "../../load";
import { Button } from "../../ui/controls";
import { Ago, Card, Empty, Facts, Show } from "../../ui/layout";
import { Dialog } from "../../ui/overlays";
import { Table } from "../../ui/table";

export function Calendars() {
  const list = useLoad("calendars", (signal) => get<Api["Page_CalendarSummary"]>("/v1/calendars", { limit: 1000 }, signal));
  const [open, setOpen] = useState<string>();
  return (
    <Card title="Calendars">
      <Show of={list}>
        {({ items }) => (
          <Table
            label="Calendars"
            items={items}
            keyOf={({ name }) => name}
            columns={[
              {
                title: "Calendar",
                cell: ({ name, description }) => (
                  <>
                    <strong>{name}</strong>
                    <small>{description}</small>
                  </>
                ),
              },
              { title: "Schedules", class: "number", cell: ({ users }) => count(users) },
              { title: "Time zone", cell: ({ time_zone: zone }) => zone ?? "Of each schedule" },
              {
                title: "Changed",
                cell: ({ updated_at: at, updated_by: by }) => (
                  <>
                    <Ago at={at} />
                    <small>by {by}</small>
                  </>
                ),
              },
              {
                title: "",
                cell: ({ name, date_count: dates, span_count: spans }) => (
                  <Button kind="quiet" onClick={() => setOpen(name)}>
                    {plural(dates + spans, "date")}
                  </Button>
                ),
              },
            ]}
          >
            <Empty title="No calendars">
              <p>
                A calendar has dates on which schedules do not run, such as public holidays: <code>campanile calendar put NAME FILE.ics</code>
              </p>
            </Empty>
          </Table>
        )}
      </Show>
      {open && <Dates of={open} onClose={() => setOpen(undefined)} />}
    </Card>
  );
}

function Dates({ of: name, onClose }: { of: string; onClose: () => void }) {
  const calendar = useLoad(name, (signal) => get<Api["Calendar"]>(`/v1/calendars/${name}`, {}, signal));
  const date = (text: string) => new Date(`${text}T00:00Z`).toLocaleDateString("en-GB", { weekday: "short", day: "numeric", month: "short", timeZone: "UTC" });
  return (
    <Dialog title={`Calendar ${name}`} kind="side" onClose={onClose}>
      <Show of={calendar}>
        {({ description, time_zone: zone, dates, spans, users }) => (
          <>
            <Facts
              facts={[
                ["Description", description],
                ["Time zone", zone ?? "Of each schedule"],
                ["Used by", plural(users, "schedule")],
              ]}
            />
            {[...new Set(dates.map((text) => text.slice(0, 4)))].map((year) => (
              <section key={year}>
                <h3>{year}</h3>
                <ul class="dates">
                  {dates
                    .filter((text) => text.startsWith(year))
                    .map((text) => (
                      <li key={text}>{date(text)}</li>
                    ))}
                </ul>
              </section>
            ))}
            {spans.length > 0 && (
              <section>
                <h3>Time spans</h3>
                <ul class="spans">
                  {spans.map(({ from, to }) => (
                    <li key={from}>
                      {dateTime(from)} – {dateTime(to)}
                    </li>
                  ))}
                </ul>
              </section>
            )}
          </>
        )}
      </Show>
    </Dialog>
  );
}
