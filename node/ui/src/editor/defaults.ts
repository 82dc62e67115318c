/** Finds the policies of a stored schedule that have their defaults. Only the node knows those, so dry runs ask it. */

import { type Api, ApiError, send } from "../api/client";
import { pathOf } from "../api/names";
import { write } from "../form/form";

type Definition = Partial<Api["ScheduleDefinition"]>;

const POLICIES = ["/overlap", "/catch_up", "/target/webhook/timeout", "/retry", "/retry_on", "/delivery"];

/** The sets of fields to try, in order. Some defaults depend on whether another field is given, so they go together. */
const CANDIDATES = [
  POLICIES,
  ["/overlap"],
  ["/catch_up"],
  ["/catch_up/window", "/catch_up/in_queue"],
  ["/target/webhook/timeout"],
  ["/retry", "/retry_on", "/delivery"],
  ["/retry", "/retry_on"],
  ["/retry/initial", "/retry/factor", "/retry/max", "/retry/until_next"],
  ["/retry_on"],
  ["/delivery"],
];

const isSame = (one: unknown, other: unknown) => JSON.stringify(one) === JSON.stringify(other);
const isPolicy = ({ pointer }: Api["FieldChange"]) => POLICIES.some((at) => `${pointer}/`.startsWith(`${at}/`));

function without<T>(definition: T, pointers: string[]): T {
  return pointers.reduce((rest, at) => write(rest, at.split("/").slice(1), undefined) as T, definition);
}

/** Returns the definition of the schedule `name` without the policies that the node would fill in with the same values. */
export async function withoutDefaults(name: string, stored: Definition, signal?: AbortSignal): Promise<Definition> {
  let shortest = stored;
  try {
    for (const pointers of CANDIDATES) {
      const body = without(shortest, pointers);
      if (isSame(body, shortest)) continue;
      const options = { body, query: { dry_run: true }, signal };
      const { fields } = await send<Api["ScheduleDryRun"]>("PUT", pathOf(name), options);
      if (!fields.some(isPolicy)) shortest = body;
    }
  } catch (error) {
    // The remaining policies stay spelled out, which means the same.
    if (!(error instanceof ApiError)) throw error;
  }
  return shortest;
}

/** Returns an edited definition without the remains of policies that the user has reset or replaced. */
export function tidyPolicies<T extends Definition>(edited: T, before: Definition): T {
  const retriesOf = ({ retry, retry_on, delivery }: Definition) => [retry, retry_on, delivery];
  // `retry.auto` says that the user has chosen none of these.
  const isReplaced = Object.hasOwn(before.retry ?? {}, "auto") && !isSame(retriesOf(edited), retriesOf(before));
  const chosen = without(edited, isReplaced ? ["/retry/auto"] : []);
  const emptied = (["retry", "catch_up"] as const).filter((key) => isSame(chosen[key], {})).map((key) => `/${key}`);
  return without(chosen, emptied);
}

const UNSET_CATCH_UP = { mode: null, window: null, in_queue: null };
const UNSET_RETRY = {
  max_attempts: null,
  initial: null,
  factor: null,
  max: null,
  jitter: null,
  until_next: null,
  auto: null,
};

/**
 * Returns a patch that states the catch-up rule or the retries in full if it changes a part of them. A field that the
 * form shows as "Default" is `null` then, because it would otherwise keep its stored value.
 */
export function withWholeRules(patch: Record<string, unknown>, edited: Definition): Record<string, unknown> {
  const whole = { ...patch };
  if (patch.catch_up) whole.catch_up = { ...UNSET_CATCH_UP, ...edited.catch_up };
  if (["retry", "retry_on", "delivery"].some((key) => key in patch)) {
    whole.retry = edited.retry ? { ...UNSET_RETRY, ...edited.retry } : null;
    whole.retry_on = edited.retry_on ?? null;
    whole.delivery = edited.delivery ?? null;
  }
  return whole;
}
