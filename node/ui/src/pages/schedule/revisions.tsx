/** The revisions of a definition, and the differences between two of them. */

import { useState } from "preact/hooks";
import { type Api, get, type PageOf, requestWithHeaders, send } from "../../api/client";
import { isNested } from "../../api/json";
import { ifUnchanged } from "../../form/form";
import { useLoad } from "../../load";
import { hasHidden } from "../../state";
import { Button } from "../../ui/controls";
import { Ago, Card, Show } from "../../ui/layout";
import { toast } from "../../ui/toasts";

type Revision = Api["Revision"];
interface Change {
  pointer: string;
  from: unknown;
  to: unknown;
}

/** Returns the fields that differ. */
function changes(from: unknown, to: unknown, pointer = ""): Change[] {
  if (JSON.stringify(from) === JSON.stringify(to)) return [];
  if (!isNested(from) || !isNested(to)) return [{ pointer, from, to }];
  const keys = new Set([...Object.keys(from as object), ...Object.keys(to as object)]);
  return [...keys].flatMap((key) => changes(Object(from)[key], Object(to)[key], `${pointer}/${key}`));
}

const text = (value: unknown) => (value === undefined || value === null || value === "" ? "not set" : typeof value === "string" ? value : JSON.stringify(value, null, 1));
const fieldName = (pointer: string) => pointer.slice(1).replaceAll("/", " › ");

export function Revisions({ schedule, onRestore }: { schedule: Api["Schedule"]; onRestore: () => unknown }) {
  const path = `/v1/schedules/${schedule.namespace}/${schedule.name}`;
  const revisions = useLoad(`${path} ${schedule.revision}`, (signal) => get<PageOf<Revision>>(`${path}/revisions`, { limit: 100 }, signal));
  const [open, setOpen] = useState<number>();
  const [other, setOther] = useState<number>();

  const restore = async ({ revision, definition }: Revision) => {
    const [stored, headers] = await requestWithHeaders<Api["Schedule"]>("GET", path);
    if (stored.uid !== schedule.uid || stored.revision !== schedule.revision) {
      await onRestore();
      throw new Error(`Not restored: ${stored.updated_by} has just saved revision ${stored.revision}. Check it, and restore again.`);
    }
    await send("PUT", path, { body: definition, headers: ifUnchanged(headers.get("ETag")) });
    toast(`Restored revision ${revision}`);
    await onRestore();
  };
  return (
    <Card title="Revisions">
      <Show of={revisions}>
        {({ items }) => (
          <ul class="revisions">
            {items.map((item, place) => {
              const before = items.find(({ revision }) => revision === (open === item.revision ? other : undefined)) ?? items[place + 1];
              const changed = before && changes(before.definition, item.definition);
              const isOpen = open === item.revision;
              const fields = [...new Set(changed?.map(({ pointer }) => pointer.split("/")[1]!.replaceAll("_", " ")))].join(", ");
              return (
                <li key={item.revision}>
                  <button type="button" data-row aria-expanded={isOpen} onClick={() => (setOpen(isOpen ? undefined : item.revision), setOther(undefined))}>
                    <strong>{item.revision}</strong>
                    <span class="truncate">{before ? (fields ? `Changed ${fields}` : hasHidden(item.definition) ? "No visible difference" : "No difference") : item.revision === 1 ? "Created" : "Earlier revisions are deleted"}</span>
                    <span class="muted">
                      {item.by ?? "unknown"}, <Ago at={item.at} />
                    </span>
                  </button>
                  {isOpen && (
                    <div class="difference">
                      <div class="actions">
                        {items.length > 1 && (
                          <label>
                            Compared with{" "}
                            <select value={before?.revision} onChange={(event) => setOther(Number(event.currentTarget.value))}>
                              {items.filter((one) => one !== item).map(({ revision }) => (
                                <option key={revision} value={revision}>
                                  revision {revision}
                                </option>
                              ))}
                            </select>
                          </label>
                        )}
                        {item.revision !== schedule.revision && (
                          <Button needs="write" action={() => restore(item)}>
                            Restore revision {item.revision}
                          </Button>
                        )}
                      </div>
                      {changed?.map(({ pointer, from, to }) => (
                        <div key={pointer} class="field-change">
                          <span class="muted">{fieldName(pointer)}</span>
                          <pre class="removed">{text(from)}</pre>
                          <pre class="added">{text(to)}</pre>
                        </div>
                      ))}
                      {!before && <pre>{JSON.stringify(item.definition, null, 2)}</pre>}
                    </div>
                  )}
                </li>
              );
            })}
          </ul>
        )}
      </Show>
    </Card>
  );
}
