/** Whether the data is fresh and jobs run. The banner, the badge, the colours and the title of the tab follow this. */

import { computed, effect, signal } from "@preact/signals";
import { type Api, ApiError, get, urlOf } from "./api/client";
import { capitalize, count, roughly } from "./format";
import { can, cluster, isBound, now, problem, user } from "./state";

/** Older data is not green. */
export const FRESH_MS = 10_000;
const POLL_MS = 2_000;
/** A hidden tab needs only its title. */
const HIDDEN_POLL_MS = 20_000;
/** The time for a response if the data is old already, as after a suspend. */
const GRACE_MS = 4_000;
const TIMEOUT_MS = 15_000;

/** The name of the page, for the title of the tab. */
export const pageTitle = signal("");
/** Why the last check has no response. */
const unanswered = signal<string | undefined>(undefined);
/** Why the node is not ready, for users who cannot see the cluster. */
const notReady = signal<string | undefined>(undefined);
const isChecked = signal(false);
const unhealthy = signal(0);
let answeredAt = Date.now();
let countedAt = Date.now() - FRESH_MS + POLL_MS;
let isChecking = false;

const SILENT = "This node is not responding.";
const sentence = (text: string) => capitalize(text.replace(/\.?$/, "."));

/** Why nothing on the page can be green. */
export const alarm = computed((): { title: string; detail: string } | undefined => {
  if (user.value === null) return undefined;
  const [state, error] = [cluster.value, problem.value];
  const silence = unanswered.value ?? (error?.code === "offline" && SILENT);
  if (silence) {
    const title = `No response for ${roughly(Math.max(1_000, now.value - answeredAt))}`;
    return { title, detail: `${silence} The page may be out of date.` };
  }
  if (state && (!state.committing || state.leader === null)) {
    const down = state.nodes.filter(({ reachable }) => reachable === false).map(({ id }) => `node ${id}`);
    const detail = [
      state.summary,
      down.length > 0 && `Missing: ${down.join(", ")}.`,
      state.leader === null && "The page is read-only.",
    ];
    return {
      title: state.committing ? "No contact with the leader" : "No jobs run",
      detail: detail.filter(Boolean).join(" "),
    };
  }
  if (error?.code === "no_quorum")
    return { title: "Jobs may not run", detail: "This node cannot reach a quorum. The page is read-only." };
  const reason = error?.message ?? notReady.value;
  return reason ? { title: "Jobs may not run", detail: sentence(reason) } : undefined;
});

/** Loads the numbers of schedules. Those of all namespaces also serve the title. */
export async function loadOverview(namespace: string | null, signal?: AbortSignal): Promise<Api["Overview"]> {
  if (!namespace) countedAt = Date.now();
  const overview = await get<Api["Overview"]>("/v1/overview", { namespace, consistency: "stale" }, signal);
  if (!namespace) unhealthy.value = overview.schedules.unhealthy ?? 0;
  return overview;
}

/** Asks the node whether jobs run, unless a request is under way. */
export async function check(): Promise<void> {
  if (isChecking || user.peek() === null) return;
  isChecking = true;
  const report = (why: string) => {
    // The clock of a hidden page stands still.
    now.value = Date.now();
    unanswered.value = why;
  };
  const timeout = document.hidden ? FRESH_MS : Math.max(GRACE_MS, answeredAt + FRESH_MS - Date.now());
  const timer = setTimeout(report, timeout, SILENT);
  try {
    await ask(AbortSignal.timeout(TIMEOUT_MS));
    answeredAt = Date.now();
    unanswered.value = undefined;
    isChecked.value = true;
    if (can("read") && answeredAt - countedAt >= FRESH_MS) loadOverview(null).catch(() => {});
  } catch (error) {
    if (!(error instanceof ApiError)) report(SILENT);
    else if (error.status !== 401) report(sentence(error.message || `HTTP ${error.status}`));
  } finally {
    clearTimeout(timer);
    isChecking = false;
  }
}

async function ask(signal: AbortSignal): Promise<void> {
  if (user.peek() === undefined) user.value = await get<Api["Whoami"]>("/v1/whoami", {}, signal);
  if (can("read") && !isBound()) {
    cluster.value = await get<Api["Cluster"]>("/v1/cluster", { consistency: "stale" }, signal);
    notReady.value = undefined;
    return;
  }
  cluster.value = null;
  // A proxy may not pass on `/readyz`, so only the API shows that the node answers.
  const [readiness] = await Promise.all([
    fetch(urlOf("/readyz"), { signal })
      .then((response) => response.json())
      .catch(() => undefined),
    get("/v1/whoami", {}, signal),
  ]);
  notReady.value = readiness?.code === "not_ready" ? `this node is not ready: ${readiness.detail}` : undefined;
}

/** Loads the user, and starts the checks. */
export function watch(): void {
  const poll = () => {
    if (!document.hidden || Date.now() - answeredAt >= HIDDEN_POLL_MS) void check();
  };
  setInterval(poll, POLL_MS);
  document.addEventListener("visibilitychange", poll);
  // Now, and after each sign-in.
  user.subscribe(() => void check());
  effect(() => {
    document.documentElement.classList.toggle("unconfirmed", !isChecked.value || alarm.value !== undefined);
    const state = alarm.value?.title ?? (user.value && unhealthy.value > 0 && `${count(unhealthy.value)} unhealthy`);
    document.title = [state, pageTitle.value, "Campanile"].filter(Boolean).join(" · ");
  });
}
