/** Parses JSON so that the numbers of payloads keep their digits. `JSON.stringify` writes them back as they were. */

/** The parts of ES2026 that the compiler does not know. Browsers from before 2025 lack them. */
const exact = JSON as { rawJSON?: (text: string) => unknown; isRawJSON?: (value: unknown) => boolean };

/** Returns true for an object or a list. A number that keeps its digits is an object too, but only for JavaScript. */
export const isNested = (value: unknown): value is object =>
  typeof value === "object" && value !== null && !exact.isRawJSON?.(value);

/** Returns true if this browser has probably rounded a number of a payload. */
export const isRounded = (payload: unknown): boolean =>
  !exact.rawJSON && /\d{16}|\de\+/.test((JSON.stringify(payload) ?? "").replace(/"(\\.|[^"\\])*"/g, ""));

// biome-ignore lint/suspicious/noExplicitAny: as `JSON.parse`
export function parse(text: string): any {
  const { rawJSON } = exact;
  // A reviver makes long lists slow.
  if (!rawJSON || !/"payload":(?!null)/.test(text)) return JSON.parse(text);
  /** The texts of the numbers that JavaScript writes differently, by their object and key. */
  const sources = new Map<unknown, Map<string, string>>();
  const restore = (holder: unknown, key: string, value: unknown): unknown => {
    const source = sources.get(holder)?.get(key);
    if (source) return rawJSON(source);
    if (!isNested(value)) return value;
    if (Array.isArray(value)) return value.map((item, place) => restore(value, String(place), item));
    return Object.fromEntries(Object.entries(value).map(([name, item]) => [name, restore(value, name, item)]));
  };
  return JSON.parse(text, function (this: unknown, key: string, value: unknown, context?: { source?: string }) {
    if (typeof value === "number" && context?.source && context.source !== String(value)) {
      sources.set(this, (sources.get(this) ?? new Map()).set(key, context.source));
    }
    return key === "payload" ? restore(this, key, value) : value;
  });
}
