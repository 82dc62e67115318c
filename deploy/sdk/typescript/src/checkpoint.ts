/** The progress that an attempt stores for the next attempt of its firing. */

import { messageOf } from "./errors.js";

/** Maximum number of bytes of a checkpoint, as compact JSON. */
const MAX_CHECKPOINT = 2_048;

/** Resolves when the cluster has stored the checkpoint. */
export type StoreCheckpoint = (checkpoint: unknown) => Promise<void>;

/** Returns the value as the next attempt receives it. Throws if the cluster would reject it. */
export function checkpointOf(value: unknown): unknown {
  const rule = `a checkpoint is JSON other than null, of at most ${MAX_CHECKPOINT} bytes`;
  let json: string | undefined;
  try {
    json = JSON.stringify(value);
  } catch (error) {
    throw new TypeError(`${rule}: ${messageOf(error)}`);
  }
  if (json === undefined || json === "null") throw new TypeError(`${rule}; save a value such as an offset`);
  const size = Buffer.byteLength(json);
  if (size > MAX_CHECKPOINT) throw new RangeError(`${rule}, not ${size}; store the data elsewhere, and save its id`);
  return JSON.parse(json);
}
