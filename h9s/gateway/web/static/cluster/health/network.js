// The health of Services and Ingresses.

import { pairsOf } from "../../core/objects.js";
import { WORKLOAD_KINDS, hasLabels, podsSelectedBy } from "../relations.js";
import { cluster } from "../state.js";
import { isClusterDns } from "../traffic.js";
import { hasEnded, podHealth, troubleOf } from "./pods.js";
import { isUnwell, verdict } from "./verdict.js";

function withoutPods({ metadata, spec: { selector } }) {
  const wouldMatch = (each) =>
    each.metadata.namespace === metadata.namespace && hasLabels(each.spec?.template, selector);
  const workload = WORKLOAD_KINDS.map((kind) => cluster.all(kind).find(wouldMatch)).find(Boolean);
  const name = workload && `${workload.kind} “${workload.metadata.name}”`;
  if (workload?.spec.replicas === 0) return verdict("idle", "No endpoints", `the ${name} is scaled to zero`);
  const labels = pairsOf(selector);
  const clause = name
    ? `the ${name} has no pods`
    : `no pod has the ${labels.length > 1 ? "labels" : "label"} ${labels.join(", ")}`;
  return verdict("warning", "No endpoints", `nothing answers, because ${clause}`);
}

export function serviceHealth(service) {
  const { type, selector = {}, ports = [] } = service.spec;
  if (type === "ExternalName") return verdict("ok", "External");
  if (isClusterDns(service)) return verdict("ok", "Built in");
  if (cluster.isForbidden("EndpointSlice")) return verdict("idle", "Unknown", "you may not see its endpoints");
  const slices = cluster
    .slicesOf(service)
    .filter((slice) => slice.endpoints?.some((each) => each.conditions?.ready !== false));
  if (slices.length) {
    const isServed = (port) =>
      slices.some((slice) => slice.ports?.some((each) => (each.name ?? "") === (port.name ?? "")));
    const lost = ports.find((port) => typeof port.targetPort === "string" && !isServed(port));
    return lost
      ? verdict("warning", "Port missing", `its pods have no port named “${lost.targetPort}”`)
      : verdict("ok", "Ready");
  }
  if (!Object.keys(selector).length)
    return verdict("idle", "No endpoints", "it has no selector, and no ready endpoint was added");
  const pods = podsSelectedBy(service.metadata.namespace, selector).filter(
    (pod) => !hasEnded(pod) && !pod.metadata.deletionTimestamp,
  );
  if (!pods.length) return withoutPods(service);
  const trouble = troubleOf(pods);
  if (trouble) return verdict(trouble.level, "No endpoints", `nothing answers, because ${trouble.clause}`);
  return verdict(
    "busy",
    "Starting",
    pods.some((pod) => podHealth(pod).level === "ok") ? "" : "none of its pods is ready yet",
  );
}

function backendHealth(namespace, { service: wanted }) {
  if (!wanted) return verdict("error", "Bad backend", "one of its backends is not a Service");
  const service = cluster.get("Service", namespace, wanted.name);
  if (!service) return verdict("error", "No Service", `the Service “${wanted.name}” does not exist`);
  const { name, number } = wanted.port ?? {};
  const hasPort = service.spec.ports?.some((port) => (name ? port.name === name : port.port === number));
  if (!hasPort && service.spec.type !== "ExternalName") {
    return verdict("error", "Port missing", `the Service “${wanted.name}” has no port ${name ?? number}`);
  }
  const health = serviceHealth(service);
  if (health.level === "ok") return health;
  return verdict(health.level, health.label, health.clause && `at the Service “${wanted.name}”, ${health.clause}`);
}

export function ingressHealth({ metadata: { namespace }, spec }) {
  if (cluster.isForbidden("Service")) return verdict("idle", "Unknown", "you may not see its Services");
  const paths = (spec.rules ?? []).flatMap((rule) => rule.http?.paths ?? []);
  const backends = [spec.defaultBackend, ...paths.map((path) => path.backend)].filter(Boolean);
  const found = backends.map((backend) => backendHealth(namespace, backend));
  const isMissing = ({ secretName }) => secretName && !cluster.get("Secret", namespace, secretName);
  const tls = !cluster.isForbidden("Secret") && spec.tls?.find(isMissing);
  if (tls) found.push(verdict("warning", "No certificate", `the Secret “${tls.secretName}” does not exist`));
  return found.find(isUnwell) ?? found.find(({ level }) => level !== "ok") ?? verdict("ok", "Ready");
}
