/** What runs next: the scheduled times of all schedules, with their dependencies, holds and usual durations. */

import { type Api, get } from "../api/client";
import { namesIn } from "../form/pickers";
import {
  choicesOf,
  clock,
  count,
  day,
  duration,
  fromInput,
  moment,
  plural,
  spoken,
  toInput,
  zoneLabel,
} from "../format";
import { useLoad } from "../load";
import { params, scheduleHref, setParams } from "../router";
import { now } from "../state";
import { Choices } from "../ui/controls";
import { ScheduleName } from "../ui/firing-table";
import { groupBy } from "../ui/groups";
import { HoldNote } from "../ui/holds";
import { Card, Empty, Page, Show } from "../ui/layout";
import { isRestoreHold, loadFreezes, MaintenanceNotice } from "../ui/maintenance";
import { ParamSelect } from "../ui/schedule-filter";
import { ScheduleLinks } from "./schedule/definition";
import "../styles/upcoming.css";

type Upcoming = Api["Upcoming"];

const HOUR = 3_600_000;
const RANGES = { "12h": "12 h", tonight: "Tonight", "24h": "24 h", "7d": "7 days" };
type RangeName = keyof typeof RANGES;
const HOURS = { "12h": 12, "24h": 24, "7d": 168 };

/** Tonight is from 18:00 until 08:00 on the clock of the page, or what is left of that. */
function queryOf(range: RangeName, at: number): { from?: string; to: string } {
  const text = (time: number) => new Date(time).toISOString();
  if (range !== "tonight") return { to: text(at + HOURS[range] * HOUR) };
  const date = toInput(at).slice(0, 10);
  const on = (days: number, time: string) =>
    fromInput(`${text(Date.parse(date) + days * 24 * HOUR).slice(0, 10)}T${time}`) ?? at;
  if (at < on(0, "08:00")) return { to: text(on(0, "08:00")) };
  return { from: at < on(0, "18:00") ? text(on(0, "18:00")) : undefined, to: text(on(1, "08:00")) };
}

/** Groups runs by day. Frequent jobs come last, because they are always due next and would fill the first screen. */
function sectionsOf(all: Upcoming["items"]) {
  const frequent = all.filter((item) => item.count > 1);
  const single = all.filter((item) => item.count <= 1);
  const days = groupBy(single, ({ at }) => day(at)).map((items) => ({ title: day(items[0]?.at ?? 0), items }));
  return frequent.length > 0 ? [...days, { title: "Frequent jobs", items: frequent }] : days;
}

export function UpcomingPage() {
  const chosen = params.value.get("range") ?? "";
  const range = (Object.hasOwn(RANGES, chosen) ? chosen : "24h") as RangeName;
  const namespace = params.value.get("namespace");
  const upcoming = useLoad(
    `${range} ${namespace}`,
    (signal) => get<Upcoming>("/v1/upcoming", { ...queryOf(range, Date.now()), namespace }, signal),
    15_000,
  );
  const { data: namespaces = [] } = useLoad("namespaces", (signal) => namesIn("/v1/namespaces", signal));
  const { data: freezes = [] } = useLoad("freezes", loadFreezes, 15_000);
  const isRelevant = (freeze: Api["Maintenance"], { from, to }: Upcoming) =>
    freeze.state !== "ended" &&
    !isRestoreHold(freeze) &&
    (!namespace || (freeze.namespace ?? namespace) === namespace) &&
    Date.parse(freeze.from ?? from) < Date.parse(to) &&
    Date.parse(freeze.until) > Date.parse(from);
  return (
    <Page title="Upcoming">
      <div class="toolbar">
        <Choices
          label="Time range"
          value={range}
          choices={choicesOf(RANGES)}
          onChange={(to) => setParams({ range: to === "24h" ? null : to })}
        />
        <ParamSelect name="namespace" all="All namespaces" options={namespaces} />
      </div>
      <Show of={upcoming}>
        {(found) => (
          <>
            <p class="muted">
              {plural(found.times, "scheduled run")} from {moment(found.from, now.peek())} until{" "}
              {moment(found.to, now.peek())} {zoneLabel(found.to)}.
              {!found.complete && " The list is not complete. Select a shorter range or a namespace."}
            </p>
            {freezes.map(
              (freeze) =>
                isRelevant(freeze, found) && <MaintenanceNotice key={freeze.name} kind="freeze" window={freeze} />,
            )}
            {sectionsOf(found.items).map(({ title, items }) => (
              <Card key={title} title={title} class="upcoming">
                <ul>
                  {items.map((item) => (
                    <Work key={`${item.schedule} ${item.at}`} {...item} />
                  ))}
                </ul>
              </Card>
            ))}
            {found.items.length === 0 && (
              <Card>
                <Empty title="Nothing is scheduled in this range" />
              </Card>
            )}
          </>
        )}
      </Show>
    </Page>
  );
}

function Work({ schedule, at, count: times, after, fixed_delay: delay, hold, usual_ms: usual }: Api["UpcomingWork"]) {
  // Whether a schedule runs after others depends on their results, so the node predicts no outcome for it.
  const subject = times > 1 ? "several" : after.length > 0 ? "rule" : "time";
  return (
    <li>
      <time dateTime={at}>{clock(at)}</time>
      <a data-row href={scheduleHref(schedule)}>
        <ScheduleName name={schedule} />
      </a>
      <div class="notes">
        {after.length > 0 && (
          <div>
            After <ScheduleLinks names={after} />
          </div>
        )}
        {times > 1 && (
          <div>
            First of {count(times)} runs, on {day(at)}
          </div>
        )}
        {delay && <div>At the earliest, and again {spoken(delay)} after each run has ended</div>}
        <HoldNote hold={hold} subject={subject} />
      </div>
      <span class="usual">{usual != null && `usually ${duration(usual)}`}</span>
    </li>
  );
}
