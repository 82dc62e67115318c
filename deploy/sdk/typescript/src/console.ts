/** Copies what a job writes to `console` into the output of its firing. */

import { AsyncLocalStorage } from "node:async_hooks";
import { format } from "node:util";

const METHODS = ["debug", "error", "info", "log", "warn"] as const;

interface Output {
  write(text: string): void;
}

const current = new AsyncLocalStorage<Output | undefined>();
let restore: (() => void) | undefined;

/**
 * Replaces `console.debug`, `error`, `info`, `log` and `warn`, so that calls within a job also write to its output.
 * Returns a function that restores them.
 */
export function captureConsole(): () => void {
  if (restore) return restore;
  const originals = METHODS.map((name) => [name, console[name]] as const);
  for (const [name, original] of originals) {
    console[name] = (...values: unknown[]) => {
      current.getStore()?.write(`${format(...values)}\n`);
      original.apply(console, values);
    };
  }
  restore = () => {
    for (const [name, original] of originals) console[name] = original;
    restore = undefined;
  };
  return restore;
}

/** Calls a function. A captured console writes to `output` within it, and within all that it starts. */
export function withOutput<T>(output: Output | undefined, call: () => T): T {
  // The first use of the storage slows down all promises of the process.
  return restore ? current.run(output, call) : call();
}
