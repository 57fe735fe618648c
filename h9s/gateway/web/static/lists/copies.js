// Where a claim's data is, and how each copy is.

import { cluster } from "../cluster/state.js";
import { condition, conditionIs } from "../cluster/status.js";
import { age, meter, status, text } from "../components/basics.js";
import { h } from "../core/dom.js";
import { duration } from "../core/format.js";
import { muted } from "./columns.js";

const WORK = { SyncTarget: "Resync", PausedSyncT: "Resync", VerifyS: "Comparison" };
const COUNTS = { Replicated: "Two are current", NoFailover: "Two are current", Degraded: "One is current" };

const isReady = (name) => conditionIs(cluster.get("Node", "", name) ?? {}, "Ready");
const isAway = (name) => !cluster.isForbidden("Node") && !isReady(name);
const detail = (...children) => h("p", { class: "list-cause" }, children);

/** The values that a volume's node affinity asks for, which usually are names of nodes. */
export const nodesOf = (volume) =>
  (volume.spec.nodeAffinity?.required?.nodeSelectorTerms ?? [])
    .flatMap((term) => [...(term.matchExpressions ?? []), ...(term.matchFields ?? [])])
    .flatMap((each) => each.values ?? []);

function copyView({ primary, restored }, copy) {
  const { nodeName, failure, staleSince, report: { connection = "", percentDone = 0, secondsLeft = 0 } = {} } = copy;
  const state = restored ? "Unknown" : failure ? "Failed" : copy.state;
  // A report is out of date while its node is not ready.
  const work = !restored && isReady(nodeName) && WORK[connection];
  const level = { Current: "ok", Failed: "error" }[state] ?? (work ? "busy" : "warning");
  const label = `${nodeName}: ${state}${nodeName === primary && !restored ? ", primary" : ""}`;
  return h(
    "div",
    { key: nodeName },
    status({ level: isAway(nodeName) ? "warning" : level, label }),
    isAway(nodeName) && detail("Its node is not ready"),
    state === "Stale" && staleSince && !work && detail("Last current ", age(staleSince, " ago")),
    work && [
      copy.report.waiting
        ? detail(`${work} waits for its turn`)
        : detail(`${work} ${percentDone}%`, secondsLeft > 0 && `, ${duration(secondsLeft)} left`),
      meter(percentDone / 100, work, "busy"),
    ],
  );
}

/** Nothing if the claim has no volume. Roles in a namespace give only what the claim itself says. */
export function copiesOf(claim) {
  if (claim.status?.phase !== "Bound") return null;
  const record = cluster.get("ReplicatedVolume", "", claim.spec.volumeName);
  if (record) return record.status?.copies?.map((each) => copyView(record.status, each));
  const replicated = condition(claim, "Replicated");
  if (replicated) return muted(COUNTS[replicated.reason] ?? "Unknown");
  const volume = cluster.get("PersistentVolume", "", claim.spec.volumeName);
  if (!volume) return muted("Not replicated");
  if (volume.spec.nfs) return muted("On an NFS server");
  const nodes = nodesOf(volume);
  return muted("One copy", nodes.length === 1 && [", on ", text(nodes[0])]);
}
