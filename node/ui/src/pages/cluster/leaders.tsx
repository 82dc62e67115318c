/** Shows which node led when, on a time axis. */

import { useRef } from "preact/hooks";
import { type Api, get } from "../../api/client";
import { dateTime, duration, plural } from "../../format";
import { useLoad } from "../../load";
import { now } from "../../state";
import { Axis, useWidth } from "../../ui/lane";
import { Card, Show } from "../../ui/layout";

type Row = Extract<Api["LedgerRow"], { type: "leader_epoch" }>;

interface Leader {
  node: number;
  term: number;
  from: number;
  to: number;
}

/** The log entries before the last election that are searched for earlier ones. */
const SEARCHED = 20_000;
const DAY_MS = 86_400_000;

/** Returns the elections, oldest first. The ledger has no index for them, so the search is limited. */
async function loadElections({ epoch, ledger: { floor } }: Api["Cluster"], signal: AbortSignal): Promise<Row[]> {
  const page = (query: Record<string, string | number | undefined>) => get<Api["Page_LedgerRow"]>("/v1/ledger", { type: "leader_epoch", consistency: "stale", ...query }, signal);
  const found: Row[] = [];
  let token: string | undefined;
  for (let pages = 0; pages < 4; pages++) {
    const { items, next_page_token: next } = await page({ page_token: token, after: token ? undefined : `${Math.max(floor, epoch - SEARCHED, 0)}.0` });
    found.push(...(items as Row[]));
    token = next ?? undefined;
    if (!token || found.some((row) => row.epoch >= epoch)) return found;
  }
  const { items } = await page({ after: `${epoch - 1}.0`, limit: 1 });
  return [...found, ...(items as Row[])];
}

export function Leaders({ cluster, outages }: { cluster: Api["Cluster"]; outages: Api["Outage"][] }) {
  const elections = useLoad(String(cluster.epoch), (signal) => loadElections(cluster, signal));
  return (
    <Card title="Leaders">
      <Show of={elections}>{(rows) => <Chart rows={rows} cluster={cluster} outages={outages} />}</Show>
    </Card>
  );
}

function Chart({ rows, cluster, outages }: { rows: Row[]; cluster: Api["Cluster"]; outages: Api["Outage"][] }) {
  const hasLeader = cluster.leader !== null;
  const tracks = useRef<HTMLDivElement>(null);
  const width = useWidth(tracks);
  const to = now.value;
  /** A term ends where the outage before the next one begins. Without a leader, the clock of the cluster stands still. */
  const endBefore = (next: Row | undefined) => {
    if (!next) return hasLeader ? to : Date.parse(cluster.clock);
    return Date.parse(outages.find(({ previous_leader: before, next_leader: after }) => after?.epoch === next.epoch && before?.epoch !== next.epoch)?.from ?? next.at);
  };
  const leaders: Leader[] = rows.map(({ node, term, at }, place) => ({ node, term, from: Date.parse(at), to: endBefore(rows[place + 1]) }));
  const from = Math.max(leaders[0]?.from ?? to, to - DAY_MS);
  const length = Math.max(to - from, 1);
  const shown = leaders.filter((leader) => leader.to > from);
  const last = shown.at(-1);
  const text = (leader: Leader) => `Node ${leader.node}, term ${leader.term}: ${dateTime(leader.from)} for ${duration(leader.to - leader.from)}`;
  const all = [...new Set([...cluster.nodes.map(({ id }) => id), ...shown.map(({ node }) => node)])].sort((one, other) => one - other);
  return (
    <div class="leaders">
      <p class="muted">
        {last && hasLeader ? `Node ${last.node} has led for ${duration(last.to - last.from)}.` : "There is no leader now."} {shown.length > 1 && `${plural(shown.length - 1, "leader change")} since ${dateTime(from)}.`}
      </p>
      <div class="leader-rows">
        {all.map((node) => (
          <div key={node}>
            <span>Node {node}</span>
            <div class="track">
              {shown
                .filter((leader) => leader.node === node)
                .map((leader) => (
                  <i
                    key={leader.term}
                    class={leader === last && hasLeader ? "current" : ""}
                    role="img"
                    aria-label={text(leader)}
                    title={text(leader)}
                    style={{ left: `${(Math.max(0, leader.from - from) / length) * 100}%`, width: `${((leader.to - Math.max(from, leader.from)) / length) * 100}%` }}
                  />
                ))}
            </div>
          </div>
        ))}
        <div>
          <span />
          <div ref={tracks}>
            <Axis range={{ from, to }} now={to} width={width} />
          </div>
        </div>
      </div>
    </div>
  );
}
