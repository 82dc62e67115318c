/** JSON merge patches (RFC 7396), and the merge of two edits. */

import { isNested } from "./json";

type Fields = Record<string, unknown>;

const isObject = (value: unknown): value is Fields => isNested(value) && !Array.isArray(value);

/** Returns the fields that differ. A removed field is `null`. Lists, and the fields in `whole`, are never merged. */
export function patchOf(from: object, to: object, whole: string[] = []): Fields {
  const [before, after] = [new Map(Object.entries(from)), new Map(Object.entries(to))];
  const changes = [...new Set([...before.keys(), ...after.keys()])].flatMap((key) => {
    const [old, wanted] = [before.get(key) ?? null, after.get(key) ?? null];
    if (JSON.stringify(old) === JSON.stringify(wanted)) return [];
    if (!isObject(old) || !isObject(wanted) || whole.includes(key)) return [[key, wanted]];
    const inner = patchOf(old, wanted);
    return Object.keys(inner).length > 0 ? [[key, inner]] : [];
  });
  return Object.fromEntries(changes);
}

const textOf = (value: unknown) => JSON.stringify(value ?? null);

/** Applies the changes from `base` to `mine` to a newer version. A list keeps what either side has added or removed. */
export function rebase(base: unknown, mine: unknown, theirs: unknown): unknown {
  if (textOf(mine) === textOf(base)) return theirs;
  if (textOf(theirs) === textOf(base)) return mine;
  if (Array.isArray(theirs)) {
    const own = (mine ?? []) as unknown[];
    const inBase = new Set(((base ?? []) as unknown[]).map(textOf));
    const inMine = new Set(own.map(textOf));
    const inTheirs = new Set(theirs.map(textOf));
    const kept = theirs.filter((item) => inMine.has(textOf(item)) || !inBase.has(textOf(item)));
    return [...kept, ...own.filter((item) => !inBase.has(textOf(item)) && !inTheirs.has(textOf(item)))];
  }
  if (!isObject(mine) || !isObject(theirs)) return mine;
  const keys = Object.keys({ ...theirs, ...mine });
  const fields = keys.map((key) => [key, rebase(Object(base)[key], mine[key], theirs[key])]);
  return Object.fromEntries(fields.filter(([, value]) => value !== undefined));
}
