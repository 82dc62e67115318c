/** Actions that need one request for each item, of which some can fail. */

import { firstOf } from "../format";
import { toast } from "./toasts";

/** The number of requests at the same time. */
const PARALLEL = 5;

/** Tries every item, and names those that have failed in a message. Returns the others. */
export async function tryEach<T>(
  items: T[],
  nameOf: (item: T) => string,
  act: (item: T) => Promise<unknown>,
  parallel = PARALLEL,
): Promise<T[]> {
  const left = [...items];
  const done: T[] = [];
  const errors: string[] = [];
  const work = async () => {
    for (let item = left.shift(); item; item = left.shift()) {
      try {
        await act(item);
        done.push(item);
      } catch (error) {
        errors.push(`${nameOf(item)} (${(error as Error).message})`);
      }
    }
  };
  await Promise.all(Array.from({ length: parallel }, work));
  if (errors.length > 0) toast(`${errors.length} of ${items.length} failed: ${firstOf(errors, 3)}`, "error");
  return done;
}
