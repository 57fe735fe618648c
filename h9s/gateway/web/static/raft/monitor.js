// Follows the replicas, their latencies and the failovers by polling.

import { OWN_API } from "../cluster/resources.js";
import { request } from "../core/api.js";
import { query } from "../core/async.js";
import { nameOf } from "./health.js";

/** As long as replicas keep their latencies. */
export const SPAN_SECONDS = 120;
const POLL_MS = 250;
/** After a change of the leadership. A new leader records its failover a moment after the others know it. */
const FAILOVER_READS = 3;

/**
 * Returns a `query` whose value has `replicas`, `failovers` (the newest first), and:
 * - `skew`: by how many milliseconds the replicas' clocks are ahead of this one.
 * - `lastIndex`: the end of each replica's log when it last answered, by its name.
 * - `samples.diskLatency`, `samples.commitLatency`: by a replica's name, its samples by their time. They stay
 *   when the replica restarts.
 */
export function monitorRaft(signal) {
  const lastIndex = new Map();
  const samples = { diskLatency: new Map(), commitLatency: new Map() };
  let [failovers, leadership, readsLeft, askedAt] = [[], null, 0, -Infinity];

  async function load() {
    const now = Date.now();
    const sampleSeconds = Math.min(Math.ceil(Math.abs(now - askedAt) / 1000) + 2, SPAN_SECONDS);
    const { items: replicas } = await request(`${OWN_API}/replicas`, { query: { sampleSeconds }, signal });
    askedAt = now;
    const answering = replicas.filter(({ status }) => status.answers);
    const time = Math.max(...answering.map(({ status }) => Date.parse(status.time)), 0) || now;
    for (const replica of answering) remember(replica, time);
    const state = JSON.stringify(answering.map(({ status }) => [status.term, status.leader]));
    if (state !== leadership) [leadership, readsLeft] = [state, FAILOVER_READS];
    if (readsLeft > 0) {
      failovers = merged(failovers, (await request(`${OWN_API}/failovers`, { signal })).items);
      readsLeft -= 1;
    }
    return { replicas, failovers, skew: time - now, lastIndex, samples };
  }

  function remember(replica, time) {
    const name = nameOf(replica);
    lastIndex.set(name, replica.status.lastLogIndex);
    for (const [field, byName] of Object.entries(samples)) {
      const kept = [...(byName.get(name) ?? [])].filter(([second]) => second > time - SPAN_SECONDS * 1000);
      const fresh = (replica.status[field]?.samples ?? []).map((sample) => [Date.parse(sample.time), sample]);
      byName.set(name, new Map([...kept, ...fresh].sort((one, other) => one[0] - other[0])));
    }
  }

  return query(load, signal, { every: POLL_MS });
}

/** The newest first. What was seen stays when its witnesses restart, and the new leader's account is the best. */
function merged(known, fresh) {
  const isBest = ({ status }) => status.witness === status.to;
  const byTerm = new Map([...known, ...fresh, ...known.filter(isBest)].map((each) => [each.status.term, each]));
  return [...byTerm.values()].sort((one, other) => other.status.term - one.status.term);
}
