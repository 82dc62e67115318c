/** The next times of a schedule: in its own zone, in the zone of the browser, and in UTC. */

import type { Api } from "../api/client";
import { inZone, localZone } from "../format";
import { HoldNote } from "./holds";

const NOTES: Record<string, string> = {
  moved_from_gap: "Moved: DST skips this time",
  first_pass: "First of two: DST repeats this hour",
  second_pass: "Second of two: DST repeats this hour",
};

/** `zone` is the zone of the schedule. Columns that would show the same times are left out. */
export function NextTimes({ runs, zone, showHolds }: { runs: Api["UpcomingRun"][]; zone: string; showHolds?: boolean }) {
  const local = localZone();
  const zones = [...new Set([zone, local, "UTC"])];
  const hasSeconds = runs.some(({ scheduled_at: at }) => Date.parse(at) % 60_000 > 0);
  return (
    <table class="next-times">
      <thead>
        <tr>
          {zones.map((name) => (
            <th key={name} scope="col">
              {name.split("/").at(-1)!.replaceAll("_", " ")}
              {name === local && name !== "UTC" && " (you)"}
            </th>
          ))}
        </tr>
      </thead>
      <tbody>
        {runs.map(({ scheduled_at: at, note, hold }) => (
          <tr key={at}>
            {zones.map((name, place) => (
              <td key={name}>
                {place === 0 || inZone(at, name).day !== inZone(at, zone).day ? `${inZone(at, name).day} ` : ""}
                <strong>{inZone(at, name, hasSeconds).time}</strong>
                {place === 0 && NOTES[note] && <div class="late">{NOTES[note]}</div>}
                {place === 0 && showHolds && <HoldNote hold={hold} subject="time" />}
              </td>
            ))}
          </tr>
        ))}
      </tbody>
    </table>
  );
}
