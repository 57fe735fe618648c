// Shows where the requests to a Service or an Ingress go: ways in, the Service's port, and its endpoints.

import { podsSelectedBy } from "../cluster/relations.js";
import { objectHref } from "../cluster/resources.js";
import { cluster } from "../cluster/state.js";
import { containersOf } from "../cluster/status.js";
import {
  endpointsOf,
  isClusterDns,
  isPlaceholder,
  leadsTo,
  portOf,
  portsOf,
  routesOf,
  routesTo,
} from "../cluster/traffic.js";
import { card, status, text } from "../components/basics.js";
import { h, useStyles } from "../core/dom.js";
import { count, percent } from "../core/format.js";
import { pairsOf } from "../core/objects.js";

await useStyles(new URL("../styles/traffic.css", import.meta.url));

const LIMIT = 12;

const box = (title, detail, props) =>
  h("li", { class: "traffic-box", ...props }, h("div", null, title), h("div", { class: "muted small" }, detail));
const link = (object, label = object.metadata.name) => h("a", { href: objectHref(object) }, text(label));
const routeBox = (route) => box(link(route.ingress, route.url), text(`Ingress ${route.ingress.metadata.name}`));
const problem = (label, detail) => box(status({ level: "warning", label }), detail, { class: "traffic-box unused" });

function waysIn(service, port) {
  const { name, namespace } = service.metadata;
  const outside = [
    ...(service.status?.loadBalancer?.ingress ?? []).map((each) => each.ip ?? each.hostname),
    ...(service.spec.externalIPs ?? []),
  ];
  return [
    routesTo(service)
      .filter((route) => port && leadsTo(route, port))
      .slice(0, LIMIT)
      .map(routeBox),
    port && outside.map((address) => box(text(`${address}:${port.port}`), "From outside")),
    port?.nodePort && box(`Port ${port.nodePort}`, "On every node"),
    box(text(`${name}.${namespace}${port && !isPlaceholder(service, port) ? `:${port.port}` : ""}`), "From pods"),
  ];
}

function serviceBox(service, port) {
  const { clusterIP, type, sessionAffinity, internalTrafficPolicy, externalTrafficPolicy } = service.spec;
  const details = [
    type === "ExternalName" ? "A name in DNS" : clusterIP === "None" ? "Headless: clients choose" : clusterIP,
    port && (isPlaceholder(service, port) ? "all ports" : `${port.port}/${port.protocol ?? "TCP"}`),
    sessionAffinity === "ClientIP" && "a client keeps its endpoint",
    internalTrafficPolicy === "Local" && "pods reach only their own node",
    externalTrafficPolicy === "Local" && "outside requests stay on their node",
  ];
  return box(link(service), text(details.filter(Boolean).join(" · ")), { class: "traffic-box service" });
}

function endpointBox(endpoint, isEven) {
  const { pod, nodeName, share } = endpoint;
  const address = endpoint.port ? `${endpoint.address}:${endpoint.port}` : endpoint.address;
  const part = share < 0.01 ? "<1%" : percent(share);
  const label = share ? (isEven ? part : "Serves") : endpoint.isTerminating ? "Terminating" : "Not ready";
  return box(
    [pod ? link({ kind: "Pod", metadata: pod }) : text(address), status({ level: share ? "ok" : "idle", label })],
    text([pod ? address : "Not a pod", nodeName].filter(Boolean).join(" on ")),
    { class: ["traffic-box", !share && "unused"] },
  );
}

function whyNoEndpoints({ metadata, spec }, port) {
  const labels = pairsOf(spec.selector).join(", ");
  if (!labels) return "There is no selector";
  if (cluster.isForbidden("Pod")) return `It selects pods with ${labels}`;
  const pods = podsSelectedBy(metadata.namespace, spec.selector).filter((pod) => pod.status?.phase === "Running");
  if (!pods.length) return `No running pod has ${labels}`;
  const name = port?.targetPort;
  const hasPort = (pod) => containersOf(pod).some((each) => each.spec.ports?.some((own) => own.name === name));
  return typeof name === "string" && !pods.some(hasPort)
    ? `Its pods have no port named “${name}”`
    : "Its pods have no endpoint yet";
}

function destinations(service, port) {
  const { spec } = service;
  if (spec.type === "ExternalName") return box(text(spec.externalName), "Outside the cluster");
  if (isClusterDns(service)) return box("howbe-proxy", "On the client's own node");
  if (cluster.isForbidden("EndpointSlice")) return box("Endpoints", "You may not see them");
  const hidden = isPlaceholder(service, port) && { port: undefined };
  const endpoints = endpointsOf(service, port).map((each) => ({ ...each, ...hidden }));
  if (!endpoints.length) return problem("No endpoints", text(whyNoEndpoints(service, port)));
  const isEven = spec.clusterIP !== "None" && spec.internalTrafficPolicy !== "Local";
  const nameOf = (each) => each.pod?.name ?? `${each.address} ${each.port}`;
  endpoints.sort((one, other) => (nameOf(one) < nameOf(other) ? -1 : 1));
  const rest = endpoints.slice(LIMIT);
  return [
    endpoints.slice(0, LIMIT).map((each) => endpointBox(each, isEven)),
    rest.length > 0 &&
      box(count(rest.length, "more endpoint"), `${rest.filter((each) => each.share).length} of them serve`),
  ];
}

function flow(sources, middle, targets) {
  return h(
    "div",
    { class: "traffic-flow" },
    h("ul", { class: "traffic-from", "aria-label": "Requests come from" }, sources),
    h("ul", { class: "traffic-through", "aria-label": "They pass" }, middle),
    targets && h("ul", { class: "traffic-to", "aria-label": "They go to" }, targets),
  );
}

function serviceFlows(service) {
  const ports = service.spec.ports?.length ? portsOf(service) : [undefined];
  return ports
    .slice(0, LIMIT)
    .map((port) => flow(waysIn(service, port), serviceBox(service, port), destinations(service, port)));
}

function ingressFlows(ingress) {
  const routes = routesOf(ingress);
  const flows = routes.slice(0, LIMIT).map((route) => {
    const service = cluster.get("Service", ingress.metadata.namespace, route.serviceName);
    if (service?.spec.type === "ExternalName")
      return flow(routeBox(route), box(text(route.serviceName), "An ExternalName: howbe-ingress answers with 503"));
    const port = service && portOf(route, service);
    if (port) return flow(routeBox(route), serviceBox(service, port), destinations(service, port));
    if (cluster.isForbidden("Service"))
      return flow(routeBox(route), box(text(route.serviceName), "You may not see Services"));
    const reason = service ? `has no TCP port ${route.port.name ?? route.port.number}` : "does not exist";
    return flow(routeBox(route), problem("Answered with 503", text(`Service ${route.serviceName} ${reason}`)));
  });
  if (!routes.length) return h("p", { class: "muted" }, "No rule leads to a Service.");
  return [
    flows,
    routes.length > LIMIT && h("p", { class: "muted" }, `The YAML has ${count(routes.length - LIMIT, "more rule")}.`),
  ];
}

export const trafficOf = (object) =>
  h("div", { class: "traffic" }, object.kind === "Ingress" ? ingressFlows(object) : serviceFlows(object));

export default function Traffic() {
  return ({ object }) => card({ title: "Where requests go" }, trafficOf(object));
}
