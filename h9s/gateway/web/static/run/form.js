// The form for the common case: one image as a Deployment, with a Service if it has a port.

import { untilShown } from "../cluster/arrival.js";
import { may } from "../cluster/permissions.js";
import { RESOURCES, objectHref } from "../cluster/resources.js";
import { cluster } from "../cluster/state.js";
import { button, card, iconButton, notice, text } from "../components/basics.js";
import { icon } from "../components/icons.js";
import { toast } from "../components/overlays.js";
import { h } from "../core/dom.js";
import { draft, drafts } from "../core/drafts.js";
import { capitalized, listed } from "../core/format.js";
import { navigate, route, setParams } from "../core/router.js";
import { toDocuments } from "../core/yaml.js";
import { replaceText } from "./apply.js";
import { CodeView } from "./code.js";
import { levelOf } from "./editor.js";
import { failure } from "./report.js";
import { Submission } from "./submission.js";
import { fieldOf, givenVariables, nameOf, objectsOf } from "./workload.js";

const PLAIN_INPUT = { type: "text", autocomplete: "off", autocapitalize: "off", spellcheck: "false" };
const blank = () => ({
  image: "",
  name: "",
  namespace: "",
  replicas: "",
  port: "",
  memory: "",
  isExposed: false,
  variables: [],
});
const focus = (id) => document.getElementById(id)?.focus();

function defaultNamespace() {
  const own = cluster.isForbidden("Namespace") && cluster.all("ServiceAccount")[0]?.metadata.namespace;
  return route.params.namespace || own || "default";
}

export function Form(_, signal) {
  const form = draft("form", blank);
  const submission = new Submission(signal);
  let [wasSubmitted, created] = [false, null];
  // The keys of the last row of variables, and of the one that gets the focus when it appears.
  let [serial, added] = [form.variables.at(-1)?.key ?? 0, null];

  /** The form with its defaults, its YAML, and the first problem of each field. */
  function evaluate() {
    const defaults = { name: nameOf(form.image), namespace: defaultNamespace(), replicas: "1" };
    const values = { ...form };
    for (const name in defaults) values[name] = form[name].trim() || defaults[name];
    const { namespace } = values;
    const isNew = !cluster.isForbidden("Namespace") && !cluster.get("Namespace", "", namespace);
    const yaml = toDocuments(objectsOf(values, isNew));
    submission.follow(form.image.trim() ? { text: yaml, mode: "Create" } : null);
    const problems = Map.groupBy(submission.result?.problems ?? [], (each) => fieldOf(each, isNew));
    if (wasSubmitted && !form.image.trim()) problems.set("image", [{ severity: "Error", message: "Name an image." }]);
    return { defaults, values, isNew, yaml, problems };
  }

  async function onsubmit(event) {
    event.preventDefault();
    if (created || submission.isWriting) return;
    wasSubmitted = true;
    const state = evaluate();
    const result = await submission.submit();
    if (!result) return focus(`run-${[...evaluate().problems.keys()].find(Boolean)?.replace(" ", "-")}`);
    created = state;
    drafts().delete("form");
    const { name, namespace } = state.values;
    const deployment = { kind: "Deployment", metadata: { name, namespace } };
    toast(`Created ${listed(result.objects.map((each) => `${each.kind} ${each.name}`))}`);
    await untilShown(deployment, signal);
    if (!signal.aborted) navigate(objectHref(deployment, undefined, route.params.namespace ? { namespace } : {}));
  }

  function field(name, label, { hint, ...props }, problems) {
    const [problem] = problems.get(name) ?? [];
    const input = { ...PLAIN_INPUT, ...described(`run-${name}`, problem), value: form[name], ...props };
    return h(
      "div",
      { class: "field" },
      h("label", { for: `run-${name}` }, label),
      h("input", { ...input, oninput: (event) => (form[name] = event.target.value) }),
      note(`run-${name}`, problem, hint),
    );
  }

  function variables(problems) {
    const given = givenVariables(form.variables);
    const row = (variable, index) => {
      const [problem] = problems.get(`variable ${given.indexOf(variable)}`) ?? [];
      const id = given.includes(variable) ? `run-variable-${given.indexOf(variable)}` : `run-blank-${index}`;
      const input = (part, label, props) => {
        const oninput = (event) => (variable[part] = event.target.value);
        const named = { "aria-label": `${label} of variable ${index + 1}`, placeholder: label };
        return h("input", { ...PLAIN_INPUT, ...named, value: variable[part], oninput, ...props });
      };
      const remove = () => {
        form.variables.splice(index, 1);
        focus("run-add");
      };
      return h(
        "div",
        { key: variable.key, class: "run-variable" },
        input("name", "Name", { ...described(id, problem), ref: (made) => variable.key === added && made.focus() }),
        input("value", "Value"),
        iconButton("close", `Remove variable ${index + 1}`, { onclick: remove }),
        note(id, problem),
      );
    };
    const add = () => form.variables.push({ key: (added = ++serial), name: "", value: "" });
    return h(
      "fieldset",
      null,
      h("legend", null, "Environment variables"),
      form.variables.map(row),
      button("Add a variable", { key: "add", id: "run-add", icon: "plus", onclick: add }),
    );
  }

  function fields({ defaults, values, isNew, problems }) {
    const one = (name, label, props) => field(name, label, props, problems);
    const port = form.port.trim();
    const address = port ? ["Other pods reach it at ", text(`${values.name}.${values.namespace}:${port}`), "."] : "";
    const toggle = {
      type: "checkbox",
      checked: form.isExposed,
      onchange: (event) => (form.isExposed = event.target.checked),
    };
    return [
      one("image", "Image", { placeholder: "Such as nginx:1.27", "aria-required": true }),
      h(
        "div",
        { class: "run-pair" },
        one("name", "Name", { placeholder: defaults.name || "From the image" }),
        one("namespace", "Namespace", {
          placeholder: defaults.namespace,
          list: "run-namespaces",
          hint: isNew && "It is new, and will be created.",
        }),
      ),
      h(
        "datalist",
        { id: "run-namespaces" },
        cluster.all("Namespace").map(({ metadata }) => h("option", { value: metadata.name })),
      ),
      h(
        "div",
        { class: "run-pair" },
        one("replicas", "Replicas", { placeholder: "1", inputmode: "numeric", hint: "How many pods run." }),
        one("memory", "Memory", { placeholder: "No limit", hint: "For each pod: 256Mi, 2Gi." }),
      ),
      one("port", "Port", {
        placeholder: "None",
        inputmode: "numeric",
        hint: address || "Where the image listens. It gets a Service.",
      }),
      port &&
        h("label", { class: "run-option" }, h("input", toggle), "Reachable from outside, on a port of every node"),
      variables(problems),
    ];
  }

  return () => {
    const state = created ?? evaluate();
    const { namespace } = state.values;
    const others = state.problems.get(undefined) ?? [];
    const isRefused =
      !state.isNew && !submission.result && may("create", RESOURCES.get("Deployment"), { namespace }) === false;
    const edit = () => {
      replaceText(state.yaml);
      setParams({ mode: "yaml" });
    };
    return h(
      "div",
      { class: "run-split even" },
      card(
        { title: "Workload", flush: true },
        h(
          "form",
          { onsubmit, novalidate: true },
          h("div", { class: "stack run-form" }, fields(state)),
          h(
            "div",
            { class: "run-footer" },
            isRefused && notice("warning", "You may not create Deployments in ", text(namespace), "."),
            others.slice(0, 3).map((each) => notice(levelOf(each), text(capitalized(each.message)))),
            failure(submission),
            h("p", { class: "muted small" }, "Nothing that exists is changed."),
            button("Run", {
              type: "submit",
              kind: "primary",
              icon: "play",
              "aria-disabled": submission.isWriting || Boolean(created),
            }),
          ),
        ),
      ),
      card(
        { title: "YAML", flush: true, aside: button("Edit as YAML", { icon: "edit", onclick: edit }) },
        h(CodeView, { text: state.yaml }),
      ),
    );
  };
}

const described = (id, problem) => ({
  id,
  "aria-describedby": `${id}-note`,
  "aria-invalid": problem?.severity === "Error",
});

function note(id, problem, hint) {
  const content = problem
    ? [icon(levelOf(problem)), text(capitalized(problem.message))]
    : hint && h("span", null, hint);
  return h(
    "p",
    { id: `${id}-note`, class: ["run-note", problem && levelOf(problem)], "aria-live": problem ? "polite" : null },
    content,
  );
}
