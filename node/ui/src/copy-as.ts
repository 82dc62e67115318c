/** Texts that do the same as the page elsewhere: a definition as YAML, and requests for `curl` and the command line. */

import { type Api, urlOf } from "./api/client";
import { isNested } from "./api/json";

/** Fields that the API adds to a definition. */
const READ_ONLY = ["namespace", "name", "uid", "revision", "created_at", "updated_at", "updated_by", "status"];
/** Fields whose empty value is not their default. */
const EMPTY_MATTERS = ["specs", "notify", "payload"];

const isEmpty = (value: unknown) => value === null || value === "" || value === false || (typeof value === "object" && Object.keys(value!).length === 0);

/** Returns the definition of a schedule, without read-only fields and without empty ones. */
export function definitionOf(schedule: Api["Schedule"] | Api["ScheduleDefinition"]): Api["ScheduleDefinition"] {
  const own = Object.entries(schedule).filter(([key, value]) => !READ_ONLY.includes(key) && (EMPTY_MATTERS.includes(key) ? value !== null : !isEmpty(value)));
  return Object.fromEntries(own) as unknown as Api["ScheduleDefinition"];
}

const RESERVED = /^(true|false|null|yes|no|on|off|y|n|inf|infinity|nan)$/i;

/** Writes JSON as YAML. Texts that YAML could read as something else are quoted. */
export function toYaml(value: unknown, indent = ""): string {
  const deeper = `${indent}  `;
  if (typeof value === "string") return /^[a-z_/][\w ./@-]*$/i.test(value) && !RESERVED.test(value) && !value.endsWith(" ") ? value : JSON.stringify(value);
  if (!isNested(value) || Object.keys(value).length === 0) return JSON.stringify(value);
  if (Array.isArray(value)) return value.map((item) => `${indent}- ${toYaml(item, deeper).trimStart()}`).join("\n");
  const isBlock = (child: unknown) => isNested(child) && Object.keys(child).length > 0;
  return Object.entries(value)
    .map(([key, child]) => `${indent}${toYaml(key)}:${isBlock(child) ? "\n" : " "}${toYaml(child, deeper)}`)
    .join("\n");
}

export const scheduleYaml = (schedule: Api["Schedule"]) => toYaml({ namespace: schedule.namespace, name: schedule.name, ...definitionOf(schedule) });

export const quote = (text: string) => `'${text.replaceAll("'", "'\\''")}'`;

/** Returns a request as a `curl` command. The token is read from the environment. */
export function curl(method: string, path: string, body?: unknown): string {
  const lines = [`curl -X ${method} ${quote(urlOf(path))}`, `-H "Authorization: Bearer $CAMPANILE_TOKEN"`];
  if (body !== undefined) lines.push("-H 'Content-Type: application/json'", `-d ${quote(JSON.stringify(body))}`);
  return lines.join(" \\\n  ");
}
