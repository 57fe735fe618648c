// The containers of a pod with their state, or those of a controller's template.

import { podSpecOf } from "../../cluster/relations.js";
import { containersOf } from "../../cluster/status.js";
import { age, card, chips, facts, status, text } from "../../components/basics.js";
import { h } from "../../core/dom.js";
import { integer, truncated } from "../../core/format.js";

const MAX_VALUE = 120;
const PROBES = [
  ["startupProbe", "Startup probe"],
  ["readinessProbe", "Readiness probe"],
  ["livenessProbe", "Liveness probe"],
];

const code = (value) => value && h("code", null, text(value));
const commandLine = (words) =>
  words.map((word) => (/^[\w@%+=:,./-]+$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`)).join(" ");

/** @param {Fields} container */
function stateOf({ status: { state = {}, ready }, isInit }) {
  if (state.running)
    return ready || isInit
      ? { level: isInit ? "busy" : "ok", label: "Running" }
      : { level: "busy", label: "Running, not ready" };
  if (state.terminated)
    return { level: state.terminated.exitCode ? "error" : "idle", label: state.terminated.reason ?? "Ended" };
  return { level: state.waiting?.message ? "error" : "busy", label: state.waiting?.reason ?? "Waiting" };
}

/** @param {Fields} spec */
function amount({ resources = {} }, name) {
  const [request, limit] = [resources.requests?.[name], resources.limits?.[name]];
  return [request && `${request} requested`, limit && `${limit} at most`].filter(Boolean).join(", ");
}

function variable({ name, value = "", valueFrom: from }) {
  if (!from) return `${name}=${truncated(value, MAX_VALUE)}`;
  const source = from.secretKeyRef
    ? `Secret ${from.secretKeyRef.name}`
    : from.configMapKeyRef && `ConfigMap ${from.configMapKeyRef.name}`;
  return `${name} from ${source ?? from.fieldRef?.fieldPath ?? from.resourceFieldRef?.resource}`;
}

const allVariables = ({ secretRef, configMapRef }) =>
  `all of ${secretRef ? `Secret ${secretRef.name}` : `ConfigMap ${configMapRef?.name}`}`;

function probe({ httpGet, tcpSocket, grpc, exec, periodSeconds = 10 }) {
  const what = httpGet
    ? `GET ${httpGet.path ?? "/"} on port ${httpGet.port}`
    : exec
      ? commandLine(exec.command ?? [])
      : `Port ${(tcpSocket ?? grpc)?.port}`;
  return text(`${what}, every ${periodSeconds} s`);
}

function ending({ exitCode = 0, reason, finishedAt, message }) {
  const how = `Code ${exitCode}${reason && reason !== "Error" ? ` (${reason})` : ""}`;
  return [
    text(how),
    finishedAt && [", ", age(finishedAt, " ago")],
    message && h("p", { class: "muted small summary-lines" }, text(message)),
  ];
}

/** @param {Fields} container */
function containerFacts({ spec, status: { state = {}, lastState = {}, restartCount } }) {
  const ended = state.terminated ?? lastState.terminated;
  return facts([
    ["Image", code(spec.image)],
    ["Command", code(commandLine([...(spec.command ?? []), ...(spec.args ?? [])]))],
    ["Waits", state.waiting?.message && text(state.waiting.message)],
    ["Started", state.running && age(state.running.startedAt, " ago")],
    ["Restarts", restartCount > 0 && integer(restartCount)],
    ["Last exit", ended && ending(ended)],
    [
      "Ports",
      chips(
        spec.ports?.map(
          ({ name, containerPort, protocol = "TCP" }) => `${containerPort}/${protocol}${name ? ` ${name}` : ""}`,
        ),
      ),
    ],
    ["CPU", amount(spec, "cpu")],
    ["Memory", amount(spec, "memory")],
    ["Variables", chips([...(spec.envFrom ?? []).map(allVariables), ...(spec.env ?? []).map(variable)])],
    ["Mounts", chips(spec.volumeMounts?.map(({ name, mountPath }) => `${name} at ${mountPath}`))],
    ...PROBES.map(([field, label]) => [label, spec[field] && probe(spec[field])]),
  ]);
}

export function containersCard(object) {
  const isPod = object.kind === "Pod";
  const item = (container) => {
    const role = container.isInit ? "Init" : container.isSidecar && "Sidecar";
    const title = h("h3", null, text(container.spec.name), role && [" ", h("span", { class: "chip" }, role)]);
    return h(
      "li",
      { key: container.spec.name },
      h("div", { class: "row between" }, title, isPod && status(stateOf(container))),
      containerFacts(container),
    );
  };
  const containers = containersOf(isPod ? object : { spec: podSpecOf(object) });
  return card(
    { title: isPod ? "Containers" : "Containers of each pod", flush: true },
    h("ul", { class: "summary-sections" }, containers.map(item)),
  );
}
