/** Receives the rows of the ledger as they are committed. One stream serves all pages. */

import { signal } from "@preact/signals";
import { type Api, get, urlOf } from "./client";
import { parse } from "./json";

export type LedgerRow = Api["LedgerEvent"] & { position: string; at: string; type: string };
type Listener = (rows: LedgerRow[]) => void;

/** When the stream was lost; `null` while it works. */
export const lostSince = signal<number | null>(null);

/** Rows are delivered together, at most this often, so that thousands of rows a second cost little. */
const BATCH_MS = 250;
/** The delay before a new connection after an error response. */
const RECONNECT_MS = 2_000;

const listeners = new Set<Listener>();
let source: EventSource | undefined;
let waiting: LedgerRow[] = [];
let last = "now";

/** Calls `listener` with new rows until the returned function is called. */
export function subscribe(listener: Listener): () => void {
  listeners.add(listener);
  if (!source) open();
  return () => {
    listeners.delete(listener);
    if (listeners.size === 0) close();
  };
}

function open() {
  source = new EventSource(urlOf(`/v1/ledger/stream?after=${encodeURIComponent(last)}`));
  source.onopen = () => (lostSince.value = null);
  source.addEventListener("row", ({ data, lastEventId }) => receive(data, lastEventId));
  // The position was deleted by retention, while this page was suspended.
  source.addEventListener("expired", () => {
    last = "now";
    close();
    open();
  });
  source.onerror = () => {
    lostSince.value ??= Date.now();
    // The browser reconnects by itself, except after an error response.
    if (source?.readyState === EventSource.CLOSED) {
      close();
      // The session can have expired. A stream cannot renew it, but any request does.
      get("/v1/whoami").catch(() => {});
      setTimeout(() => listeners.size > 0 && !source && open(), RECONNECT_MS);
    }
  };
}

function close() {
  source?.close();
  source = undefined;
}

function receive(data: string, position: string) {
  if (position) last = position;
  if (waiting.length === 0) setTimeout(deliver, BATCH_MS);
  waiting.push(parse(data));
}

function deliver() {
  const rows = waiting;
  waiting = [];
  for (const listener of listeners) listener(rows);
}
