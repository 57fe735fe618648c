// Where requests go: from an Ingress to a Service, and from there to its endpoints.

import { cluster, memoized } from "./state.js";

/** Whether it is the Service of the cluster's DNS. That has no endpoints: each node's proxy answers. */
export const isClusterDns = ({ metadata }) => metadata.namespace === "kube-system" && metadata.name === "kube-dns";
/** Whether the control plane itself keeps this Service. */
export const isBuiltIn = (service) =>
  isClusterDns(service) || (service.metadata.namespace === "default" && service.metadata.name === "kubernetes");
const hasAllPorts = ({ metadata }) => metadata.annotations?.["h9s.io/all-ports"] === "true";
/** Whether a Service lists this port only since it must list one: it forwards all. */
export const isPlaceholder = (service, port) => hasAllPorts(service) && port?.name === "any" && port.port === 65535;

const known = new WeakMap();

function endpointsIn(slice) {
  if (!known.has(slice)) {
    const endpoints = (slice.endpoints ?? []).filter((each) => each.addresses?.length);
    known.set(
      slice,
      endpoints.map((each) => describeEndpoint(each, slice.ports ?? [])),
    );
  }
  return known.get(slice);
}

/** @param {Fields} endpoint */
function describeEndpoint({ addresses, conditions = {}, nodeName, targetRef }, ports) {
  const isReady = conditions.ready !== false;
  const isDraining = Boolean(conditions.terminating) && (conditions.serving ?? isReady);
  const pod = targetRef?.kind === "Pod" ? targetRef : null;
  return { address: addresses[0], ports, nodeName, pod, isReady, isDraining, isTerminating: conditions.terminating };
}

/**
 * The endpoints of a Service, or of one of its ports, each with its `share` of new connections. As in the
 * proxy, these go to the ready endpoints or, if there are none, to those that terminate but still serve.
 */
export function endpointsOf(service, port) {
  const name = (port ?? service.spec.ports?.[0])?.name ?? "";
  const numberAt = ({ ports }) =>
    port?.isUnlisted ? port.port : ports.find((each) => (each.name ?? "") === name)?.port;
  const all = cluster
    .slicesOf(service)
    .flatMap(endpointsIn)
    .map((endpoint) => ({ ...endpoint, port: numberAt(endpoint) }))
    .filter((endpoint) => !port || endpoint.port);
  // For a moment, two slices may have the same endpoint. The ready one counts.
  const ordered = [...all.filter((each) => !each.isReady), ...all.filter((each) => each.isReady)];
  const endpoints = [
    ...new Map(ordered.map((each) => [`${each.address} ${each.port} ${each.pod?.name}`, each])).values(),
  ];
  const ready = endpoints.filter((each) => each.isReady);
  const chosen = new Set(ready.length ? ready : endpoints.filter((each) => each.isDraining));
  return endpoints.map((each) => ({ ...each, share: chosen.has(each) ? 1 / chosen.size : 0 }));
}

/** The rules of an Ingress that lead to a Service: `{ingress, url, serviceName, port}`. */
export function routesOf(ingress) {
  const { rules = [], defaultBackend } = ingress.spec ?? {};
  const paths = rules.flatMap((rule) =>
    (rule.http?.paths ?? []).map((each) => [`${rule.host ?? "*"}${each.path ?? ""}`, each.backend]),
  );
  return [...paths, ["all other requests", defaultBackend]]
    .filter(([, backend]) => backend?.service)
    .map(([url, { service }]) => ({ ingress, url, serviceName: service.name, port: service.port ?? {} }));
}

const routesByService = memoized(["Ingress"], () =>
  Map.groupBy(
    cluster.all("Ingress").flatMap(routesOf),
    (each) => `${each.ingress.metadata.namespace} ${each.serviceName}`,
  ),
);

export const routesTo = ({ metadata }) => routesByService().get(`${metadata.namespace} ${metadata.name}`) ?? [];

/** Whether the port that a route names is this port of its Service. */
export const leadsTo = (route, port) =>
  (port.protocol ?? "TCP") === "TCP" &&
  (route.port.name ? route.port.name === port.name : route.port.number === port.port);

/** The port of the Service that a route leads to. A stack's Service also forwards the ports that it does not list. */
export function portOf(route, service) {
  const listed = service.spec.ports?.find((each) => leadsTo(route, each));
  if (listed || !route.port.number || !hasAllPorts(service)) return listed;
  return { port: route.port.number, isUnlisted: true };
}

/** The ports that a Service lists, and then the others that routes lead to. */
export function portsOf(service) {
  const unlisted = routesTo(service)
    .map((route) => portOf(route, service))
    .filter((port) => port?.isUnlisted);
  return [...(service.spec.ports ?? []), ...new Map(unlisted.map((port) => [port.port, port])).values()];
}
