/** Loads data for a page, and keeps it current. */

import { useEffect, useRef, useState } from "preact/hooks";
import { ApiError } from "./api/client";
import { subscribe } from "./api/live";
import { problem } from "./state";

export interface Loaded<T> {
  data: T | undefined;
  error: ApiError | undefined;
  /** Loads again, for example after a change. The old data stays until then. */
  reload: () => Promise<void>;
}

const RETRY_MS = 2_000;

/**
 * Calls `load` now, when `key` changes, and every `interval` milliseconds while the page is visible. After a temporary
 * error, it keeps the data and tries again by itself.
 */
export function useLoad<T>(key: string, load: (signal: AbortSignal) => Promise<T>, interval = 0): Loaded<T> {
  const [state, setState] = useState<{ key: string; data?: T; error?: ApiError }>({ key });
  const latest = useRef(load);
  latest.current = load;
  const running = useRef<AbortController | undefined>(undefined);

  const reload = async () => {
    running.current?.abort();
    const controller = (running.current = new AbortController());
    try {
      const data = await latest.current(controller.signal);
      if (!controller.signal.aborted) setState({ key, data });
    } catch (error) {
      if (controller.signal.aborted) return;
      const problem = error instanceof ApiError ? error : new ApiError(0, "internal", String(error));
      setState((old) => ({ key, data: old.key === key && problem.isTemporary ? old.data : undefined, error: problem }));
    }
  };

  // Loads again when the node or the majority is back.
  const hasProblem = problem.value !== null;
  useEffect(() => {
    void reload();
    const timer = interval > 0 ? setInterval(() => document.hidden || void reload(), interval) : undefined;
    const onVisible = () => interval > 0 && !document.hidden && void reload();
    document.addEventListener("visibilitychange", onVisible);
    return () => {
      clearInterval(timer);
      document.removeEventListener("visibilitychange", onVisible);
      running.current?.abort();
    };
  }, [key, interval, hasProblem]);

  const isCurrent = state.key === key;
  useEffect(() => {
    const timer = isCurrent && state.error?.isTemporary ? setTimeout(reload, RETRY_MS) : undefined;
    return () => clearTimeout(timer);
  }, [state, isCurrent]);
  return { data: isCurrent ? state.data : undefined, error: isCurrent ? state.error : undefined, reload };
}

/** Returns a value that follows `value` once it has not changed for `ms` milliseconds. */
export function useDebounced<T>(value: T, ms = 250): T {
  const [settled, setSettled] = useState(value);
  useEffect(() => {
    const timer = setTimeout(() => setSettled(value), ms);
    return () => clearTimeout(timer);
  }, [value, ms]);
  return settled;
}

/** Returns the last value that was there, so that a page does not flicker while it loads the next one. */
export function useLast<T>(value: T | undefined): T | undefined {
  const last = useRef(value);
  if (value !== undefined) last.current = value;
  return last.current;
}

/** Calls `reload` when the ledger has new rows about a schedule, at most once a second. */
export function useLive(uid: string | undefined, reload: () => unknown): void {
  const latest = useRef(reload);
  latest.current = reload;
  useEffect(() => {
    if (!uid) return;
    let timer: ReturnType<typeof setTimeout> | undefined;
    const stop = subscribe((rows) => {
      if (!document.hidden && rows.some((row) => "uid" in row && row.uid === uid)) timer ??= setTimeout(() => ((timer = undefined), latest.current()), 1_000);
    });
    return () => {
      stop();
      clearTimeout(timer);
    };
  }, [uid]);
}
