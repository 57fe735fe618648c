// Which pods the map shows on which node.

import { matching } from "../cluster/filter.js";
import { healthOf } from "../cluster/health.js";
import { cluster, memoized } from "../cluster/state.js";

/** The levels of health, the worst first. */
export const LEVELS = ["error", "warning", "busy", "ok", "idle"];
// The rest of a node's pods are behind a link.
const MAX_PODS = 120;

const labelOf = (object) => healthOf(object).label;
const rankOf = (pod) => LEVELS.indexOf(healthOf(pod).level);

/**
 * `{groups, counts, podCount}` for a filter's text and a level, which may both be undefined.
 *
 * A group is `{name, node, pods, hidden}`. The pods that wait for a node come last, under the name "". `node`
 * is missing if the user may not see it, or if it is gone. `hidden` counts the pods that do not fit. `counts`
 * has the number of pods of each level that match the text.
 */
export const groupPods = memoized(["Node", "Pod"], (text, level) => {
  const nodes = new Set(matching(cluster.all("Node"), text, labelOf));
  const pods = new Set(text ? matching(cluster.list("Pod"), text, labelOf) : []);
  const byName = new Map();
  for (const node of cluster.all("Node")) byName.set(node.metadata.name, { name: node.metadata.name, node, pods: [] });
  const counts = Object.fromEntries(LEVELS.map((each) => [each, 0]));
  for (const pod of cluster.list("Pod")) {
    const name = pod.spec.nodeName ?? "";
    const group = byName.get(name) ?? byName.set(name, { name, pods: [] }).get(name);
    if (text && !pods.has(pod) && !nodes.has(group.node)) continue;
    const health = healthOf(pod);
    counts[health.level] += 1;
    if (!level || health.level === level) group.pods.push(pod);
  }
  const isShown = ({ node, pods }) => pods.length || (nodes.has(node) && (!level || healthOf(node).level === level));
  const groups = [...byName.values()].filter(isShown).sort((one, other) => Number(!one.name) - Number(!other.name));
  const podCount = groups.reduce((sum, group) => sum + group.pods.length, 0);
  return { groups: groups.map(shortened), counts, podCount };
});

// The pods that are not well stay.
function shortened(group) {
  group.hidden = Math.max(group.pods.length - MAX_PODS, 0);
  if (group.hidden) {
    const byRank = Map.groupBy(group.pods, rankOf);
    group.pods = LEVELS.flatMap((_, rank) => byRank.get(rank) ?? []).slice(0, MAX_PODS);
  }
  return group;
}
