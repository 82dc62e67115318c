/** The newest firings of all schedules, live. */

import { useEffect, useRef, useState } from "preact/hooks";
import { get, getPages, type PageOf } from "../api/client";
import { subscribe } from "../api/live";
import { Select } from "../form/fields";
import { count } from "../format";
import { useLoad } from "../load";
import { params, setParams } from "../router";
import { Button } from "../ui/controls";
import { Export, EXPORTED_PAGES } from "../ui/csv";
import { type Firing, FiringTable, holderOf, resultOf } from "../ui/firing-table";
import { Card, Empty, Page, Show } from "../ui/layout";
import { ScheduleFilter, scheduleQuery, TimeFilter, timeQuery } from "../ui/schedule-filter";
import "../styles/firings.css";

const STATES = { "": "All states", running: "Running", queued: "Queued", waiting: "Waiting", succeeded: "Succeeded", failed: "Failed", timed_out: "Timed out", unknown: "Unknown", cancelled: "Cancelled", skipped: "Skipped" };
const PAGE = 100;
/** The page asks for new rows at most this often. */
const UPDATE_MS = 1_000;

const EXPORTED: Record<string, (firing: Firing) => string | number | null | undefined> = {
  firing: ({ id }) => id,
  schedule: ({ schedule }) => schedule,
  scheduled_at: ({ scheduled_at: at }) => at,
  kind: ({ kind }) => kind,
  timer: ({ timer }) => timer,
  state: ({ state }) => state,
  started_at: ({ attempts }) => attempts[0]?.started_at,
  ended_at: ({ attempts }) => attempts.at(-1)?.settled_at,
  attempts: ({ attempts }) => attempts.length,
  ran_on: ({ attempts }) => attempts.map(holderOf).at(-1),
  result: resultOf,
};

type Shown = PageOf<Firing> & { key: string };

export function FiringsPage() {
  const state = params.value.get("state") ?? "";
  const key = params.value.toString();
  const query = () => ({ ...scheduleQuery(), ...timeQuery("all"), state, limit: PAGE });
  const newest = useLoad(key, (signal) => get<PageOf<Firing>>("/v1/firings", query(), signal));
  const [shown, setShown] = useState<Shown>();
  const [isPaused, setPaused] = useState(false);
  const list = useRef<HTMLDivElement>(null);
  /** Firings that have changed, and may be older than the newest page. */
  const changed = useRef(new Set<string>());

  useEffect(() => {
    let timer: ReturnType<typeof setTimeout> | undefined;
    const stop = subscribe((rows) => {
      for (const row of rows) if ("firing" in row && row.firing) changed.current.add(row.firing);
      const isRelevant = rows.some((row) => "firing" in row || row.type === "skipped");
      if (isRelevant && !document.hidden) timer ??= setTimeout(() => ((timer = undefined), void newest.reload()), UPDATE_MS);
    });
    return () => {
      stop();
      clearTimeout(timer);
    };
  }, [key]);

  const showNewest = () => {
    if (newest.data) setShown({ key, ...newest.data });
    changed.current.clear();
  };

  useEffect(() => {
    const page = newest.data;
    if (!page) return;
    // Rows do not move while the user has scrolled down, points at the list, or has the focus in it.
    const isInUse = scrollY > 120 || list.current?.matches(":hover, :focus-within");
    if (shown?.key !== key || (!isPaused && !isInUse)) showNewest();
    else if (!isPaused) void update(page);
  }, [newest.data]);

  /** Replaces changed rows at their places. */
  const update = async (page: PageOf<Firing>) => {
    const fresh = new Map(page.items.map((firing) => [firing.id, firing]));
    const older = shown!.items.filter(({ id }) => changed.current.has(id) && !fresh.has(id)).slice(0, 20);
    changed.current.clear();
    const found = await Promise.allSettled(older.map(({ id }) => get<Firing>(`/v1/firings/${id}`)));
    for (const each of found) if (each.status === "fulfilled") fresh.set(each.value.id, each.value);
    const current = (firing: Firing) => (firing.state === "skipped" ? firing : (fresh.get(firing.id) ?? firing));
    setShown((old) => old && { ...old, items: old.items.map(current) });
  };

  const isLoading = useRef(false);
  const loadMore = async () => {
    if (!shown?.next_page_token || isLoading.current) return;
    isLoading.current = true;
    try {
      const more = await get<PageOf<Firing>>("/v1/firings", { ...query(), page_token: shown.next_page_token });
      setShown((old) => (old?.next_page_token === shown.next_page_token ? { key, next_page_token: more.next_page_token, items: [...old!.items, ...more.items] } : old));
    } catch {
      // The banner has the reason. Scrolling loads again.
    } finally {
      isLoading.current = false;
    }
  };

  const known = new Set(shown?.items.map(({ id }) => id));
  const waiting = shown?.key === key ? (newest.data?.items.filter(({ id }) => !known.has(id)).length ?? 0) : 0;
  const waitingText = `${count(waiting)}${waiting === PAGE ? "+" : ""} new`;
  const isCurrent = shown?.key === key;
  return (
    <Page
      title="Firings"
      actions={
        <>
          <span class="muted" role="status">
            {isPaused ? `Paused${waiting ? ` · ${waitingText}` : ""}` : "Live"}
          </span>
          <Button
            icon={isPaused ? "play" : "pause"}
            onClick={() => {
              setPaused(!isPaused);
              if (isPaused) showNewest();
            }}
          >
            {isPaused ? "Resume" : "Pause"}
          </Button>
          <Export name="firings" load={(signal) => getPages<Firing>("/v1/firings", { ...query(), limit: 1_000 }, signal, EXPORTED_PAGES)} columns={EXPORTED} />
        </>
      }
    >
      <div class="toolbar">
        <ScheduleFilter />
        <Select aria-label="State" value={state} options={STATES} onChange={(state) => setParams({ state })} />
        <div class="end">
          <TimeFilter initial="all" />
        </div>
      </div>
      <div ref={list} class="feed">
        {waiting > 0 && !isPaused && (
          <Button
            kind="primary"
            class="new-rows"
            onClick={() => {
              showNewest();
              scrollTo(0, 0);
            }}
          >
            {waitingText}
          </Button>
        )}
        <Card>
          <Show of={{ ...newest, data: isCurrent ? shown : undefined }}>
            {({ items, next_page_token }) =>
              items.length > 0 || next_page_token ? (
                <FiringTable firings={items} onEnd={() => void loadMore()} />
              ) : (
                <Empty title="No firings">
                  <p>{key ? "No firing matches these filters." : "A firing is one run of a schedule. Each appears here with its result."}</p>
                  {key && <Button onClick={() => setParams(Object.fromEntries([...params.value.keys()].map((name) => [name, null])))}>Clear the filters</Button>}
                </Empty>
              )
            }
          </Show>
        </Card>
      </div>
    </Page>
  );
}
