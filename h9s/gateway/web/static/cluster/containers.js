// The containers of a pod, with what its status says about each. Pure.

const LISTS = [
  ["containers", "containerStatuses"],
  ["initContainers", "initContainerStatuses"],
  ["ephemeralContainers", "ephemeralContainerStatuses"],
];

/** `{name, spec, status}`, the ordinary containers first. `status` is empty until the node has reported it. */
export function containersOf(pod) {
  return LISTS.flatMap(([specs, statuses]) =>
    (pod.spec[specs] ?? []).map((spec) => {
      const status = pod.status?.[statuses]?.find((each) => each.name === spec.name) ?? {};
      return { name: spec.name, spec, status };
    }),
  );
}

/** What tells a pod from the others of its workload: the random end of its name, or "db-0" in a StatefulSet. */
export const shortName = (name) => /-([a-z0-9]{5})$/.exec(name)?.[1] ?? name;
