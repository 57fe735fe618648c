// The containers of a pod, and its short name. Pure.

import { condition, conditionIs, containersOf } from "./status.js";

/** `{name, spec, status}`: the ordinary containers, then init containers, then those of `kubectl debug`. */
export function allContainersOf(pod) {
  const isOrdinary = (each) => !each.isInit && !each.isSidecar;
  const own = containersOf(pod).sort((one, other) => Number(isOrdinary(other)) - Number(isOrdinary(one)));
  const statusOf = ({ name }) => pod.status?.ephemeralContainerStatuses?.find((each) => each.name === name) ?? {};
  const added = (pod.spec.ephemeralContainers ?? []).map((spec) => ({ spec, status: statusOf(spec) }));
  return [...own, ...added].map(({ spec, status }) => ({ name: spec.name, spec, status }));
}

const isLeaving = (pod) => pod.metadata.deletionTimestamp || condition(pod, "Ready")?.reason === "NodeNotReady";

/** The best of `pods` to look into: the one named `last`, else a ready one. A leaving one comes last. */
export function preferredPod(pods, last) {
  const staying = pods.filter((pod) => !isLeaving(pod));
  const same = staying.find((pod) => pod.metadata.name === last);
  return same ?? staying.find((pod) => conditionIs(pod, "Ready")) ?? staying[0] ?? pods[0];
}

/** What tells a pod from the others of its workload: the random end of its name, or "db-0" in a StatefulSet. */
export const shortName = (name) => /-([a-z0-9]{5})$/.exec(name)?.[1] ?? name;

export const restartsOf = ({ status: { containerStatuses = [], initContainerStatuses = [] } = {} }) =>
  [...containerStatuses, ...initContainerStatuses].reduce((sum, each) => sum + (each.restartCount ?? 0), 0);
