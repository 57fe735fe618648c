// Lists each fault once. A Service that has no endpoints because its workload is broken is no further problem.

import { ownersOf, referenceTo, resolve } from "../cluster/relations.js";

/**
 * The problems without those that only follow from another one. Each gets `affected`: the Services and Ingresses
 * that fail with it.
 * @param {{object: ApiObject, health: Health}[]} problems
 */
export function withoutConsequences(problems) {
  const byUid = new Map(problems.map((each) => [each.object.metadata.uid, each]));
  const groups = Map.groupBy(problems, (each) => originOf(each, byUid));
  return problems
    .filter((problem) => groups.has(problem))
    .map((problem) => {
      const others = groups.get(problem).filter((each) => each !== problem);
      return { ...problem, affected: others.map((each) => each.object) };
    });
}

/** The listed problem that explains this one, or else this one itself. */
function originOf(problem, byUid) {
  const { object, health } = problem;
  // The chain leads from the object to the cause: from an Ingress to a Service, and from there to a pod or workload.
  const [next] = health.chain ?? [];
  const behind = next && resolve(referenceTo(next, next.namespace));
  if (!behind) return problem;
  if (object.kind === "Service") {
    const workloads = [...ownersOf(behind), behind];
    return workloads.map((each) => byUid.get(each.metadata.uid)).find(Boolean) ?? problem;
  }
  const service = object.kind === "Ingress" && behind.kind === "Service" && byUid.get(behind.metadata.uid);
  // In another state than its Service, an Ingress has a fault of its own, such as a wrong port.
  return service && service.health.label === health.label ? originOf(service, byUid) : problem;
}
