/** Calendars: dates on which schedules do not run. */

import { useState } from "preact/hooks";
import { type Api, get, requestWithHeaders, send } from "../../api/client";
import { List, Name, Row, Text, Time, Words } from "../../form/fields";
import { EditDialog, FormDialog, ifUnchanged, useError, useForm } from "../../form/form";
import { ZonePicker } from "../../form/pickers";
import { count, dateTime, plural } from "../../format";
import { useLoad } from "../../load";
import { ownPrefix, owns } from "../../state";
import { Button, Field } from "../../ui/controls";
import { Done, Facts, Show } from "../../ui/layout";
import { Linked } from "../../ui/linked";
import { Dialog } from "../../ui/overlays";
import { toast } from "../../ui/toasts";
import { type EditProps, Resources } from "./resources";

type Summary = Api["CalendarSummary"];

export function Calendars() {
  const [open, setOpen] = useState<string>();
  return (
    <>
      <Resources<Summary>
        title="Calendars"
        about="Dates and time spans that schedules can exclude, such as public holidays. Type them, or import an iCalendar file."
        unit="calendar"
        path="/v1/calendars"
        needs="write"
        nameOf={({ name }) => name}
        Dialog={CalendarDialog}
        canChange={({ name }) => owns(name)}
        removal={({ name, users }) =>
          users > 0 ? undefined : { path: `/v1/calendars/${name}`, effect: "No schedule uses this calendar." }
        }
        columns={[
          {
            title: "Calendar",
            cell: ({ name, description }) => (
              <>
                <strong>{name}</strong>
                <small>{description && <Linked text={description} />}</small>
              </>
            ),
          },
          {
            title: "Dates",
            cell: ({ name, date_count: dates, span_count: spans }) => (
              <Button onClick={() => setOpen(name)}>{plural(dates + spans, "date")}</Button>
            ),
          },
          { title: "Schedules", class: "number", cell: ({ users }) => count(users) },
          { title: "Time zone", cell: ({ time_zone: zone }) => zone ?? "Same as each schedule" },
          { title: "Changed", cell: ({ updated_at: at, updated_by: by }) => <Done at={at} by={by} /> },
        ]}
      />
      {open && <Dates of={open} onClose={() => setOpen(undefined)} />}
    </>
  );
}

type Draft = Partial<Api["CalendarRequest"]> & { name: string; etag?: string | null };

async function loadDraft(name: string): Promise<Draft> {
  const [calendar, headers] = await requestWithHeaders<Api["Calendar"]>("GET", `/v1/calendars/${name}`);
  const { description, time_zone, fallback_zone, dates, spans } = calendar;
  return { name, description, time_zone, fallback_zone, dates, spans, etag: headers.get("ETag") };
}

function CalendarDialog({ item, onSaved, onClose }: EditProps<Summary>) {
  const save = async ({ name, dates, spans, etag, ...rest }: Draft) => {
    const saved = await send<Api["Calendar"]>("PUT", `/v1/calendars/${encodeURIComponent(name)}`, {
      body: rest.ical ? rest : { ...rest, dates, spans },
      headers: ifUnchanged(etag),
    });
    toast(`Saved calendar ${saved.name} with ${plural(saved.dates.length + saved.spans.length, "date")}`);
    const warnings = [...(saved.import_warnings ?? []), ...(saved.warnings ?? [])];
    if (warnings[0]) toast(`${plural(warnings.length, "warning")}: ${warnings[0].message}`, "error");
    await onSaved();
  };
  const fields = (
    <>
      <Row>
        <Text at="/description" label="Description" />
        <ZonePicker at="/time_zone" placeholder="same as each schedule" />
      </Row>
      <Content />
    </>
  );
  const props = { confirm: "Save", action: save, onClose };
  return item ? (
    <EditDialog title={`Edit ${item.name}`} load={() => loadDraft(item.name)} {...props}>
      {fields}
    </EditDialog>
  ) : (
    <FormDialog<Draft> title="New calendar" initial={{ name: ownPrefix() }} {...props}>
      <Name at="/name" label="Name" required />
      {fields}
    </FormDialog>
  );
}

function Content() {
  const form = useForm();
  return (
    <>
      <Field label="iCalendar file" hint="It replaces all dates and time spans." error={useError(["/ical"])}>
        {(ids) => (
          <input
            {...ids}
            type="file"
            accept=".ics,text/calendar"
            data-pointer="/ical"
            onChange={async (event) => form.set("/ical", await event.currentTarget.files?.[0]?.text())}
          />
        )}
      </Field>
      {form.get("/ical") === undefined && (
        <>
          <Words at="/dates" label="Dates" rows={4} mono placeholder="2027-12-25, 2027-12-26" />
          <List at="/spans" unit="time span" create={() => ({})}>
            {(at) => (
              <Row>
                <Time at={`${at}/from`} label="From" required />
                <Time at={`${at}/to`} label="Until" required />
              </Row>
            )}
          </List>
        </>
      )}
    </>
  );
}

function Dates({ of: name, onClose }: { of: string; onClose: () => void }) {
  const calendar = useLoad(name, (signal) => get<Api["Calendar"]>(`/v1/calendars/${name}`, {}, signal));
  const date = (text: string) =>
    new Date(`${text}T00:00Z`).toLocaleDateString("en-GB", {
      weekday: "short",
      day: "numeric",
      month: "short",
      timeZone: "UTC",
    });
  return (
    <Dialog title={`Calendar ${name}`} kind="side" onClose={onClose}>
      <Show of={calendar}>
        {({ description, time_zone: zone, dates, spans, users }) => (
          <>
            <Facts
              facts={[
                ["Description", description && <Linked text={description} />],
                ["Time zone", zone ?? "Same as each schedule"],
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
