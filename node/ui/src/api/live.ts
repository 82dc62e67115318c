/**
 * Receives the rows of the ledger as they are committed.
 *
 * A browser opens at most six connections to a node without TLS, so all tabs share one stream. A tab opens a stream, and
 * closes it when it hears of an older one. It opens one again when that tab leaves or no longer answers. Web Locks would be
 * simpler, but a page without HTTPS has none.
 */

import { signal } from "@preact/signals";
import { user } from "../state";
import { type Api, get, urlOf } from "./client";
import { parse } from "./json";

export type LedgerRow = Api["LedgerEvent"] & { position: string; at: string; type: string };
type Listener = (rows: LedgerRow[]) => void;

type Message =
  | { type: "row"; data: string; position: string }
  | { type: "holding"; since: number; lostSince: number | null }
  | { type: "asking" | "leaving" };

/** When the stream was lost; `null` while it works. */
export const lostSince = signal<number | null>(null);

/** Rows are delivered together, at most this often, so that thousands of rows a second cost little. */
const BATCH_MS = 250;
/** The time between two checks of the stream, or of the tab that holds it. */
const CHECK_MS = 2_000;

const listeners = new Set<Listener>();
let tabs: BroadcastChannel | undefined;
let checks: ReturnType<typeof setInterval> | undefined;
/** The stream, if this tab holds it. */
let held: { source: EventSource; since: number } | undefined;
let isAnswered = false;
let waiting: LedgerRow[] = [];
let last = "now";

/** Calls `listener` with new rows until the returned function is called. */
export function subscribe(listener: Listener): () => void {
  listeners.add(listener);
  join();
  return () => {
    listeners.delete(listener);
    if (listeners.size === 0) leave();
  };
}

// A suspended tab would keep its connection, and pass nothing on.
addEventListener("pagehide", leave);
addEventListener("pageshow", join);
document.addEventListener("freeze", leave);
document.addEventListener("resume", join);

const post = (message: Message) => tabs?.postMessage(message);
const announce = () => held && post({ type: "holding", since: held.since, lostSince: lostSince.peek() });

function join() {
  if (tabs || listeners.size === 0) return;
  // A proxy can serve several clusters at one origin, and each user sees other rows.
  tabs = new BroadcastChannel(`campanile.ledger ${urlOf("/")} ${user.peek()?.principal}`);
  tabs.onmessage = ({ data }) => hear(data);
  checks = setInterval(check, CHECK_MS);
  open();
}

function leave() {
  if (held) post({ type: "leaving" });
  close();
  clearInterval(checks);
  tabs?.close();
  tabs = undefined;
  lostSince.value = null;
}

function hear(message: Message) {
  switch (message.type) {
    case "row":
      return receive(message.data, message.position);
    case "asking":
      return announce();
    case "leaving":
      return held ? announce() : open();
    case "holding":
      if (held && held.since < message.since) return announce();
      close();
      isAnswered = true;
      lostSince.value = message.lostSince;
  }
}

/** The other tabs ask the holder, because a hidden tab answers at once, but its timers can take a minute. */
function check() {
  if (held) return;
  if (!isAnswered) return open();
  isAnswered = false;
  post({ type: "asking" });
}

function open() {
  close();
  const source = new EventSource(urlOf(`/v1/ledger/stream?after=${encodeURIComponent(last)}`));
  // The fraction decides between tabs that open in the same millisecond.
  held = { source, since: Date.now() + Math.random() };
  announce();
  source.onopen = () => {
    lostSince.value = null;
    announce();
  };
  source.addEventListener("row", ({ data, lastEventId: position }) => {
    post({ type: "row", data, position });
    receive(data, position);
  });
  // The position was deleted by retention, while this page was suspended.
  source.addEventListener("expired", () => {
    last = "now";
    open();
  });
  source.onerror = () => {
    lostSince.value ??= Date.now();
    // The browser reconnects by itself, except after an error response. Then the next check does.
    if (source.readyState !== EventSource.CLOSED) return;
    close();
    isAnswered = false;
    // The session can have expired. A stream cannot renew it, but any request does.
    get("/v1/whoami").catch(() => {});
  };
}

function close() {
  held?.source.close();
  held = undefined;
}

/** Returns false for a row that two streams have delivered. A position is `index.n`. */
function isNew(position: string): boolean {
  const [index = 0, n = 0] = position.split(".").map(Number);
  const [lastIndex = 0, lastN = 0] = last.split(".").map(Number);
  return last === "now" || (index - lastIndex || n - lastN) > 0;
}

function receive(data: string, position: string) {
  if (!isNew(position)) return;
  last = position;
  if (waiting.length === 0) setTimeout(deliver, BATCH_MS);
  waiting.push(parse(data));
}

function deliver() {
  const rows = waiting;
  waiting = [];
  for (const listener of listeners) listener(rows);
}
