/** JSON merge patches (RFC 7396). */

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
