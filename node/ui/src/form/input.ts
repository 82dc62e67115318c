/** Turns what the user types into the value of a form. A field is empty, incomplete, invalid or valid, and only a valid value leaves it. */

import { useState } from "preact/hooks";
import { fromInput, toInput, words } from "../format";
import { Flaw, MISSING, useError, useForm } from "./form";

export interface InputOptions {
  at: string;
  required?: boolean;
  /** Returns the value for a text that is not empty, or a `Flaw`. */
  parse?: (text: string) => unknown;
  format?: (value: unknown) => string;
}

const textOf = (value: unknown) => (Array.isArray(value) ? value.join(", ") : String(value ?? ""));

/** While the text has a flaw, the form keeps the last valid value and cannot be submitted. */
export function useInput({ at, required, parse = String, format = textOf }: InputOptions) {
  const { get, set } = useForm();
  const stored = format(get(at));
  // The text stays as it was typed until something else changes the value.
  const [typed, setTyped] = useState<{ text: string; stored: string; flaw?: Flaw }>();
  const { text, flaw } = typed?.stored === stored ? typed : { text: stored, flaw: undefined };
  const type = (text: string) => {
    const value = text && parse(text);
    if (value instanceof Flaw) return setTyped({ text, stored, flaw: value });
    setTyped({ text, stored: format(value) });
    // A required field keeps its key, which can be what tells the kind of its object.
    set(at, format(value) === "" && !required ? undefined : value);
  };
  return { text, type, error: useError([at], flaw ?? (required && !stored ? MISSING : undefined)) };
}

export function parseInteger(text: string): number | Flaw {
  if (/^\s*-?\d{1,15}\s*$/.test(text)) return Number(text);
  return new Flaw(/^\s*-?$/.test(text) ? "incomplete" : "invalid", "Enter a whole number, such as 1000.");
}

export function parseIntegers(text: string): number[] | Flaw {
  const all = words(text).map(parseInteger);
  return all.find((one) => one instanceof Flaw) ?? (all as number[]);
}

export function parseZone(text: string): string | Flaw {
  try {
    new Intl.DateTimeFormat("en", { timeZone: text.trim() });
    return text.trim();
  } catch {
    return new Flaw("incomplete", "Enter a time zone, such as Europe/Berlin or UTC.");
  }
}

export function parseTime(text: string): string | Flaw {
  const at = fromInput(text);
  // While a year is typed, the browser reports 0002, 0020 and 0202.
  if (at === null || text < "1970") return new Flaw("incomplete", "Enter a whole date and a time.");
  if (toInput(at) !== text) return new Flaw("invalid", "Daylight saving time skips this time. Choose another one.");
  return new Date(at).toISOString();
}
