/** Translates the time zones of the `cron` package. */

/** Zones without clock changes, by their offset in minutes. `Etc/GMT` has only whole hours. */
const FIXED_ZONES = new Map([
  [-570, "Pacific/Marquesas"],
  [210, "Asia/Tehran"],
  [270, "Asia/Kabul"],
  [330, "Asia/Kolkata"],
  [345, "Asia/Kathmandu"],
  [390, "Asia/Yangon"],
  [525, "Australia/Eucla"],
  [570, "Australia/Darwin"],
]);

/** Returns the IANA name for the options of `@Cron`. Without them, it is the zone of this process. */
export function zoneOf(timeZone: string | undefined, utcOffset: number | undefined): string {
  if (timeZone != null && utcOffset != null) throw new TypeError("it has timeZone and utcOffset; remove one");
  if (utcOffset != null) return zoneOfOffset(utcOffset);
  const [, sign, hours, minutes = 0] = /^utc([+-])(\d\d?)(?::(\d\d))?$/i.exec(timeZone ?? "") ?? [];
  if (sign) return zoneOfOffset((sign === "-" ? -1 : 1) * (Number(hours) * 60 + Number(minutes)));
  try {
    const zone = new Intl.DateTimeFormat("en-US", { timeZone }).resolvedOptions().timeZone;
    if (zone && zone !== "Etc/Unknown") return zone;
  } catch {
    // The error below says what to do.
  }
  throw new RangeError(`the time zone "${timeZone ?? process.env.TZ}" is unknown; use one such as "Europe/Berlin"`);
}

function zoneOfOffset(minutes: number): string {
  if (minutes === 0) return "UTC";
  const hours = minutes / 60;
  // These names have the opposite sign.
  if (Number.isInteger(hours) && hours >= -12 && hours <= 14)
    return `Etc/GMT${hours > 0 ? "-" : "+"}${Math.abs(hours)}`;
  const zone = FIXED_ZONES.get(minutes);
  if (!zone) throw new RangeError(`no time zone always has the offset of ${minutes} minutes; set timeZone`);
  return zone;
}
