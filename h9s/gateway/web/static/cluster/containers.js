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
