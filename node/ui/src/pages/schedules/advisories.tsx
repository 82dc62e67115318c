/** What raises no alert and is therefore easily forgotten, such as a missing backup or a pause without an end. */

import type { Api } from "../../api/client";
import { count } from "../../format";
import { href } from "../../router";
import { canOpen } from "../../sections";
import { Icon } from "../../ui/icons";
import { sentence } from "../../ui/incident";

type Advisory = Api["Advisory"];

/** The page that helps with each kind. A kind of a later release has its command line instead. */
const PAGES: Record<string, [path: string, title: string, query?: Record<string, string>]> = {
  no_channel: ["settings/recipients", "Set up alerts"],
  no_backup: ["cluster", "Show the backups"],
  dead_letters: ["dead-letters", "Show the dead letters"],
  silence: ["settings/maintenance", "Show the silences"],
  paused: ["schedules", "Show the pauses", { status: "paused" }],
  queue_paused: ["workers", "Show the queues"],
  missed: ["missed", "Show the missed runs"],
};

/** Returns the advisories of the node, and one for the missed runs that have not been made up. */
export function advisoriesOf(overview?: Api["Overview"], lastDay?: Api["MissedRuns"]): Advisory[] {
  const listed = overview?.advisories ?? [];
  const missed = lastDay ? lastDay.missed - lastDay.made_up : 0;
  if (missed <= 0) return listed;
  const runs = `${lastDay?.complete ? "" : "at least "}${count(missed)} ${missed === 1 ? "run was" : "runs were"}`;
  return [...listed, { kind: "missed", detail: `${runs} missed in the last 24 hours.`, next: "" }];
}

export function Advisories({ items, namespace }: { items: Advisory[]; namespace: string | null }) {
  if (items.length === 0) return null;
  return (
    <section class="card advisories" aria-label="Advisories">
      <ul class="warnings">
        {items.map(({ kind, detail, next }) => {
          const [path, title, query] = PAGES[kind] ?? [];
          return (
            <li key={`${kind} ${detail}`}>
              <Icon name="warning" />
              <span>
                {sentence(detail)}{" "}
                {path && canOpen(`/${path}`) ? (
                  <a href={href(path.split("/"), { namespace, ...query })}>{title}</a>
                ) : (
                  <code>{next}</code>
                )}
              </span>
            </li>
          );
        })}
      </ul>
    </section>
  );
}
