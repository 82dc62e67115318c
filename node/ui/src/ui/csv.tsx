/** Saves a list as a CSV file (RFC 4180). */

import { count } from "../format";
import { Button } from "./controls";
import { toast } from "./toasts";

type Cell = string | number | null | undefined;

/** A spreadsheet runs a text that begins with one of these signs as a formula, also after white space. */
const FORMULA = /^\s*[=+\-@＝＋－＠]|^[\t\r\n]/;

/** An apostrophe before a formula makes it a text. */
function cell(value: Cell): string {
  if (typeof value !== "string") return String(value ?? "");
  return `"${(FORMULA.test(value) ? `'${value}` : value).replaceAll('"', '""')}"`;
}

interface ExportProps<T> {
  /** The name of the file, without its ending. */
  name: string;
  /** Returns the rows. With a page token, there are more than these. */
  load: (signal: AbortSignal) => Promise<{ items: readonly T[]; next_page_token?: string | null }>;
  columns: Record<string, (item: T) => Cell>;
}

/** The most pages of a list that are exported. Each has 1,000 rows. */
export const EXPORTED_PAGES = 10;

export function Export<T>({ name, load, columns }: ExportProps<T>) {
  const save = async () => {
    const { items, next_page_token: hasMore } = await load(AbortSignal.timeout(120_000));
    const rows = [Object.keys(columns), ...items.map((item) => Object.values(columns).map((read) => read(item)))];
    // Excel reads a file as UTF-8 only if it begins with a byte order mark.
    const file = new Blob(["\ufeff", ...rows.map((row) => `${row.map(cell).join(",")}\r\n`)], { type: "text/csv" });
    const link = Object.assign(document.createElement("a"), {
      href: URL.createObjectURL(file),
      download: `${name}.csv`,
    });
    link.click();
    setTimeout(() => URL.revokeObjectURL(link.href), 60_000);
    if (hasMore)
      toast(`The file has only the first ${count(items.length)} rows. Set a filter for the others.`, "error");
  };
  return <Button icon="download" label="Export as CSV" action={save} />;
}
