/** The command palette: finds any schedule, page, firing or timer. Ctrl+K opens it. */

import { signal } from "@preact/signals";
import { useEffect, useId, useLayoutEffect, useState } from "preact/hooks";
import { type Api, get } from "../api/client";
import { nameOf } from "../api/names";
import { useDebounced, useLoad } from "../load";
import { firingHref, href, scheduleHref } from "../router";
import { sections } from "../sections";
import { Button } from "./controls";
import { scheduleStatus } from "./health";
import { Dialog } from "./overlays";
import { type Status, StatusIcon } from "./status";
import "../styles/palette.css";

interface Entry {
  href: string;
  title: string;
  detail: string;
  status?: Status;
}

const SCHEDULES = 12;
/** Other words that find a page. */
const WORDS: Record<string, string> = {
  "/upcoming": "tonight agenda next runs",
  "/firings": "runs",
  "/report": "weekly statistics durations slower",
  "/workers": "queues",
  "/settings/maintenance": "maintenance windows freezes silences",
  "/settings/recipients": "notification channels recipients",
  "/settings/namespaces": "quotas limits",
};

const isOpen = signal(false);

function setOpen(value: boolean): void {
  isOpen.value = value;
}

export function PaletteButton() {
  return (
    <Button class="go-to" icon="search" aria-keyshortcuts="Control+K Meta+K" onClick={() => setOpen(true)}>
      <span>Go to</span>
      <kbd>{/Mac|iP/.test(navigator.platform) ? "⌘" : "Ctrl"} K</kbd>
    </Button>
  );
}

export function Palette() {
  useLayoutEffect(() => {
    const onKey = (event: KeyboardEvent) => {
      if (event.key !== "k" || !(event.ctrlKey || event.metaKey) || document.querySelector("dialog[open]")) return;
      event.preventDefault();
      setOpen(true);
    };
    addEventListener("keydown", onKey);
    return () => removeEventListener("keydown", onKey);
  }, []);
  return isOpen.value && <Finder onClose={() => setOpen(false)} />;
}

function pagesFor(text: string): Entry[] {
  if (/^frg_\w+$/.test(text)) return [{ href: firingHref(text), title: text, detail: "Firing" }];
  return sections.value
    .flatMap((section) => section.pages.map(({ path, title }) => ({ href: `#${path}`, title, detail: section.title })))
    .filter(({ href, title, detail }) =>
      `${detail} ${title} ${WORDS[href.slice(1)] ?? ""}`.toLowerCase().includes(text.toLowerCase()),
    );
}

async function schedulesFor(q: string, signal: AbortSignal): Promise<Entry[]> {
  if (!q) return [];
  const { items } = await get<Api["Page_Schedule"]>("/v1/schedules", { q, limit: 50 }, signal);
  // The search also finds descriptions and labels. Names come first.
  const rank = (schedule: Api["Schedule"]) => Number(!nameOf(schedule).toLowerCase().includes(q.toLowerCase()));
  return items
    .toSorted((one, other) => rank(one) - rank(other))
    .slice(0, SCHEDULES)
    .map((schedule) => ({
      href: scheduleHref(nameOf(schedule)),
      title: nameOf(schedule),
      detail: schedule.display_name || schedule.status.text,
      status: scheduleStatus(schedule),
    }));
}

/** A timer that has fired opens its firing. Others open the card Timers of their schedule. */
function timerEntry({ schedule, key, verdict, firings: [firing] }: Api["TimerExplanation"]): Entry {
  const card = href(["schedules", ...schedule.split("/")], { timer: key });
  return {
    href: verdict === "fired" && firing ? firingHref(firing.id) : card,
    title: key,
    detail: `Timer of ${schedule}, ${verdict}`,
  };
}

function Finder({ onClose }: { onClose: () => void }) {
  const id = useId();
  const [text, setText] = useState("");
  const [place, setPlace] = useState(0);
  /** True after Enter, which waits for the results of the whole text. */
  const [isChosen, setChosen] = useState(false);
  const q = useDebounced(text.trim(), 80);
  const found = useLoad(q, (signal) => schedulesFor(q, signal));
  // This search reads the ledger, so it waits longer for the next key.
  const key = useDebounced(text.trim(), 300);
  const timers = useLoad(key, async (signal) =>
    key ? get<Api["FoundTimers"]>("/v1/timers", { key }, signal) : { items: [], complete: true },
  );
  const hasTimers = key === text.trim() && (timers.data ?? timers.error) !== undefined;
  const entries = [
    ...pagesFor(text.trim()),
    ...(found.data ?? []),
    ...((hasTimers && timers.data?.items.map(timerEntry)) || []),
  ];
  const isCurrent = q === text.trim() && (found.data ?? found.error) !== undefined && (entries.length > 0 || hasTimers);
  const active = entries[place];

  useEffect(() => document.getElementById(`${id}-${place}`)?.scrollIntoView({ block: "nearest" }), [id, place]);
  useEffect(() => {
    if (!isChosen || !isCurrent) return;
    setChosen(false);
    if (!active) return;
    location.hash = active.href;
    onClose();
  });
  const onKeyDown = (event: KeyboardEvent) => {
    const step = { ArrowDown: 1, ArrowUp: -1 }[event.key];
    if (step) setPlace((place + step + entries.length) % Math.max(1, entries.length));
    else if (event.key === "Enter") setChosen(true);
    else return;
    event.preventDefault();
  };
  return (
    <Dialog title="Go to" kind="top" onClose={onClose}>
      <input
        role="combobox"
        aria-label="Schedule, page, timer key or firing id"
        placeholder="Schedule, page, timer key or firing id"
        aria-expanded={entries.length > 0}
        aria-controls={id}
        aria-activedescendant={active && `${id}-${place}`}
        maxLength={256}
        spellcheck={false}
        value={text}
        onKeyDown={onKeyDown}
        onInput={(event) => {
          setText(event.currentTarget.value);
          setPlace(0);
        }}
      />
      <div id={id} class="palette" role="listbox" aria-label="Results" hidden={entries.length === 0}>
        {entries.map(({ href, title, detail, status }, at) => (
          <a
            key={href}
            id={`${id}-${at}`}
            role="option"
            aria-selected={at === place}
            tabIndex={-1}
            href={href}
            onClick={onClose}
          >
            {status && <StatusIcon status={status} />}
            <strong>{title}</strong>
            <span class="muted truncate">{detail}</span>
          </a>
        ))}
      </div>
      {isCurrent && entries.length === 0 && (
        <p class="muted" role="status">
          {found.error?.message ?? "Nothing matches."}
          {!timers.data?.complete && " Not all timers were searched."}
        </p>
      )}
    </Dialog>
  );
}
