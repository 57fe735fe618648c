// The tab Terminal: a shell in a running container of a pod, or of one of a workload's pods.

import { allContainersOf, preferredPod } from "../cluster/containers.js";
import { mayOn } from "../cluster/permissions.js";
import { RESOURCES } from "../cluster/resources.js";
import { cluster, podsOf } from "../cluster/state.js";
import { hasEnded } from "../cluster/status.js";
import { button, emptyState, loadingState, notice, select, status, text } from "../components/basics.js";
import { h, redraw, useStyles } from "../core/dom.js";
import { capitalized } from "../core/format.js";
import { route, setParams } from "../core/router.js";
import { ExecSession } from "../terminal/exec.js";

await useStyles(new URL("../styles/terminal.css", import.meta.url));

const FRAME = new URL("../terminal/frame.html", import.meta.url);
const SCREEN_READER_KEY = "h9s.terminal.screenReader";
const DEFAULT_CONTAINER = "kubectl.kubernetes.io/default-container";
const MAX_OPTIONS = 200;

const runningIn = (pod) =>
  allContainersOf(pod)
    .filter((each) => each.status.state?.running)
    .map((each) => each.name);

export default function Terminal() {
  // It stays when its container ends, so that the last output can still be read.
  let target = null;
  return ({ object }) => {
    const empty = (icon, title, detail) => h("div", { class: "card" }, emptyState({ icon, title, detail }));
    if (cluster.isPast) return empty("history", "A terminal has no history", "Return to the present to open one.");
    const pods = podsOf(object).filter((pod) => !hasEnded(pod));
    const wish = [object.metadata.uid, route.params.pod, route.params.container].join(" ");
    if (target?.wish !== wish) target = targetAmong(pods, wish);
    if (!target) return empty("idle", "No container is running", "A terminal opens here once one does.");
    const isAllowed = mayOn("create", RESOURCES.get("Pod"), target.pod, "exec");
    if (isAllowed === undefined) return h("div", { class: "card" }, loadingState());
    if (!isAllowed)
      return empty("lock", "You may not open a terminal here", "It needs the permission to create pods/exec.");
    // After a restart, the same container again; if it does not run, another.
    const renew = () => (target = targetAmong(pods, wish, target) ?? target);
    const next = targetAmong(pods, wish, target);
    return h(TerminalPanel, { target, renew: next && renew, choosers: choosers(object, pods, target) });
  };
}

function targetAmong(pods, wish, last) {
  const running = pods.filter((each) => runningIn(each).length);
  const pod =
    running.find((each) => each.metadata.name === route.params.pod) ?? preferredPod(running, last?.pod.metadata.name);
  if (!pod) return null;
  const names = runningIn(pod);
  const wanted = [route.params.container, pod.metadata.annotations?.[DEFAULT_CONTAINER]];
  return { wish, pod, container: wanted.find((each) => names.includes(each)) ?? names[0] };
}

function choosers(object, pods, { pod, container }) {
  const { name } = pod.metadata;
  const options = (names, chosen) => [...new Set([...names, chosen])].sort().map((each) => [each, each]);
  const podNames = pods
    .slice(0, MAX_OPTIONS)
    .filter((each) => runningIn(each).length)
    .map((each) => each.metadata.name);
  const containers = options(runningIn(pods.find((each) => each.metadata.name === name) ?? pod), container);
  const isPod = object.kind === "Pod";
  return [
    !isPod && select("Pod", options(podNames, name), name, (value) => setParams({ pod: value })),
    containers.length > 1
      ? select("Container", containers, container, (value) => setParams({ pod: isPod ? null : name, container: value }))
      : h("span", { class: "chip" }, text(container)),
  ];
}

// Each new `target` starts a new shell.
function TerminalPanel(_, signal) {
  let [frame, shell, target] = [null, null, null];
  let [isLoaded, hasFailed] = [false, false];
  let size = { columns: 80, rows: 24 };
  let isForScreenReader = localStorage.getItem(SCREEN_READER_KEY) === "true";
  // The sandbox has no origin that could be named.
  const post = (message) => frame.contentWindow?.postMessage(message, "*");

  function onmessage({ source, data: message }) {
    if (!frame || source !== frame.contentWindow) return;
    if (message.type === "input") return shell?.type(message.data);
    if (message.type === "size") shell?.resize((size = message));
    isLoaded ||= message.type === "loaded";
    hasFailed ||= message.type === "failed";
    redraw();
  }
  addEventListener("message", onmessage, { signal });
  addEventListener("pagehide", () => shell?.endInput(), { signal });
  signal.addEventListener("abort", () => shell?.close());

  function start(wanted) {
    shell?.close();
    target = wanted;
    post({ type: "open", isForScreenReader });
    // The arrow keys change a list's choice at once: the focus must stay there.
    if (document.activeElement?.tagName !== "SELECT") post({ type: "focus" });
    shell = new ExecSession(target.pod, target.container, size, (data) => post({ type: "output", data }));
  }

  function toggleScreenReader(event) {
    isForScreenReader = event.target.checked;
    localStorage.setItem(SCREEN_READER_KEY, String(isForScreenReader));
    if (isLoaded) post({ type: "open", isForScreenReader });
  }

  return (props) => {
    if (isLoaded && props.target !== target) start(props.target);
    const again = { icon: "restart", disabled: !props.renew || !shell, onclick: props.renew };
    return h(
      "section",
      { class: "card terminal", "aria-label": "Terminal" },
      h(
        "div",
        { class: "row between terminal-bar" },
        h("div", { class: "row" }, props.choosers, h("span", { role: "status" }, status(stateOf(shell, hasFailed)))),
        button("New shell", again),
      ),
      h("div", { class: "terminal-notice" }, explanation(shell, target, hasFailed)),
      h("iframe", {
        src: FRAME.href,
        title: "Terminal",
        sandbox: "allow-scripts",
        ref: (element) => (frame = element),
      }),
      h(
        "div",
        { class: "row between small muted terminal-bar" },
        h("span", null, h("kbd", { class: "chip" }, "Shift+Tab"), " leaves the terminal."),
        h(
          "label",
          { class: "row" },
          h("input", { type: "checkbox", checked: isForScreenReader, onchange: toggleScreenReader }),
          "Screen reader mode",
        ),
      ),
    );
  };
}

function stateOf(shell, hasFailed) {
  if (hasFailed) return { level: "error", label: "Not available" };
  return {
    connecting: { level: "busy", label: "Connecting" },
    open: { level: "ok", label: "Connected" },
    exited: { level: "idle", label: shell?.exitCode ? `Ended with code ${shell.exitCode}` : "Ended" },
    missing: { level: "warning", label: "No shell" },
    broken: { level: "error", label: "Disconnected" },
  }[shell?.state ?? "connecting"];
}

function explanation(shell, target, hasFailed) {
  if (hasFailed)
    return notice(
      "error",
      "The terminal emulator could not be loaded. The gateway needs the Python package trame-xterm.",
    );
  if (shell?.state === "broken")
    return notice("error", text(capitalized(shell.reason) || "The connection to the container is lost."));
  if (shell?.state !== "missing") return null;
  const { pod, container } = target;
  const command = `kubectl debug -n ${pod.metadata.namespace} ${pod.metadata.name} -it --image=busybox --target=${container}`;
  return notice(
    "warning",
    "This container's image has no shell. To add a container that has one: ",
    h("code", null, text(command)),
  );
}
