// The resources that the API serves, also those that the page does not follow.

import { request } from "../core/api.js";
import { describeResource } from "./resources.js";

const AGGREGATED = "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList";

function resourcesOf({ metadata, versions = [] }) {
  const all = versions.flatMap(({ version, resources = [] }) =>
    resources
      .filter((each) => each.responseKind?.kind)
      .map(({ resource, responseKind, scope, verbs = [] }) => {
        const apiVersion = metadata?.name ? `${metadata.name}/${version}` : version;
        return { ...describeResource(apiVersion, responseKind.kind, resource, scope === "Namespaced"), verbs };
      }),
  );
  // A group lists its preferred version first.
  return [...Map.groupBy(all, (each) => each.name).values()].map(([preferred]) => preferred);
}

/** Each resource once, as `describeResource` makes it, with its `verbs`. Throws ApiError. */
export async function discover(signal) {
  const lists = await Promise.all(["/api", "/apis"].map((path) => request(path, { accept: AGGREGATED, signal })));
  return lists.flatMap((list) => list.items).flatMap(resourcesOf);
}
