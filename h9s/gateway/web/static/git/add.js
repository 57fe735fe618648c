// The form that adds a Git repository, as `howbectl sync add` does. Nothing is kept before the user agrees to the plan.

import { untilShown } from "../cluster/arrival.js";
import { cluster } from "../cluster/state.js";
import { backToNow, button, card, emptyState, notice, pageHeader } from "../components/basics.js";
import { confirmAction } from "../components/overlays.js";
import { h } from "../core/dom.js";
import { href, navigate } from "../core/router.js";
import { mayTest, syncAction } from "./api.js";
import { Credentials, more } from "./credentials.js";
import { Form, failureNotice } from "./fields.js";
import { planView } from "./folders.js";

/** The segment of the form's address, below /stacks. */
export const ADD_PAGE = "add-repository";
const TITLE = "Add a Git repository";
const SYSTEM_NAMESPACE = "h9s-system";
const PERMISSIONS = [
  [
    "cluster",
    "The whole cluster",
    "Each stack gets its own namespace. Whoever can push can become root on every machine.",
  ],
  [
    "namespace",
    "One namespace",
    "Everything is deployed there. Unless it is confined, whoever can push can still become root.",
  ],
  ["account", "Those of an existing service account", "For an account whose roles you have set up yourself."],
];

export const addLink = () => mayTest() && h("a", { class: "button", href: href(`/stacks/${ADD_PAGE}`) }, TITLE);

/** "stacks" for git@example.org:team/Stacks.git. */
function nameFrom(url) {
  const last = url
    .trim()
    .replace(/(\.git)?\/*$/, "")
    .split(/[/:]/)
    .at(-1);
  // A URL without a path may end in a password, which must not become a name.
  if (last.includes("@")) return "";
  return last
    .toLowerCase()
    .replace(/[^a-z0-9]+/g, "-")
    .slice(0, 40)
    .replace(/^-|-$/g, "");
}

/** An error like the gateway's, for what cannot even be sent. */
const fieldError = (field, message) =>
  Object.assign(new Error(message), { status: { details: { causes: [{ field, message }] } } });

function required(form, name) {
  if (!form.value(name).trim()) throw fieldError(name, "is required");
  return form.value(name);
}

function seconds(form, name) {
  const typed = form.value(name).trim();
  if (!/^\d{0,9}$/.test(typed)) throw fieldError(name, "must be a whole number of seconds");
  return typed ? Number(typed) : undefined;
}

export function AddRepository(_, signal) {
  const form = new Form();
  const credentials = new Credentials(form, () => syncAction("ScanHostKeys", settings(), signal));
  const choices = { permissions: "", prune: false };
  let [test, failure] = [null, null];
  // A reload would lose a key that was created here, and may already be installed at the Git server.
  const isFilled = () => Object.values(form.values).some(Boolean);
  addEventListener("beforeunload", (event) => isFilled() && event.preventDefault(), { signal });

  /** The fields of a SyncAction that describe the new sync. Throws if one is missing or cannot be sent. */
  function settings() {
    const url = required(form, "url");
    // The account is as powerful as the user chooses, so there is no default.
    if (!choices.permissions) throw new Error("Choose the permissions of the repository first.");
    const spec = {
      url,
      name: form.value("name").trim() || nameFrom(url),
      branch: form.value("branch"),
      path: form.value("path"),
      prune: choices.prune,
      intervalSeconds: seconds(form, "intervalSeconds"),
      timeoutSeconds: seconds(form, "timeoutSeconds"),
    };
    if (choices.permissions === "account") {
      return { ...spec, serviceAccount: required(form, "serviceAccount"), namespace: form.value("namespace") };
    }
    const namespace = choices.permissions === "namespace" ? required(form, "namespace") : "";
    return { ...spec, createServiceAccount: true, namespace };
  }

  async function onsubmit(event) {
    event.preventDefault();
    if (test) return;
    [test, failure] = [new AbortController(), null];
    form.problems.clear();
    const stop = AbortSignal.any([signal, test.signal]);
    try {
      const spec = { ...settings(), keys: credentials.keys(form.value("url")) };
      askToAdd(spec, await syncAction("Plan", spec, stop));
    } catch (error) {
      if (!stop.aborted && !form.blame(error)) failure = error;
    }
    test = null;
  }

  function repository() {
    return group(
      "Repository",
      form.field("url", {
        placeholder: "https://git.example.org/team/stacks.git",
        hint: "The URL for cloning, with HTTPS or SSH, such as git@git.example.org:team/stacks.git.",
      }),
      h(
        "div",
        { class: "git-pair" },
        form.field("branch", { placeholder: "The default branch" }),
        form.field("path", { placeholder: "The whole repository" }),
        form.field("name", { placeholder: nameFrom(form.value("url")) || "From the URL" }),
      ),
    );
  }

  function permissions() {
    const choice = ([value, label, hint]) =>
      option(label, hint, {
        type: "radio",
        name: "permissions",
        checked: choices.permissions === value,
        onchange: () => (choices.permissions = value),
      });
    const namespaces = cluster.all("Namespace").map(({ metadata }) => metadata.name);
    const accounts = cluster.all("ServiceAccount").map(({ metadata }) => `${metadata.namespace}:${metadata.name}`);
    const hint =
      choices.permissions === "account" ? "Optional: where everything goes that names none." : "It must exist.";
    return group(
      "Permissions",
      h("div", { class: "git-group" }, PERMISSIONS.map(choice)),
      choices.permissions === "account" &&
        form.field("serviceAccount", { placeholder: "namespace:name", list: "git-accounts" }),
      ["namespace", "account"].includes(choices.permissions) &&
        form.field("namespace", { hint, list: "git-namespaces" }),
      suggestions(
        "git-namespaces",
        namespaces.filter((each) => each !== SYSTEM_NAMESPACE),
      ),
      suggestions("git-accounts", accounts),
    );
  }

  function updates() {
    return group(
      "Updates",
      option("Delete what leaves the repository", "This is called pruning. Named volumes and namespaces always stay.", {
        type: "checkbox",
        checked: choices.prune,
        onchange: (event) => (choices.prune = event.target.checked),
      }),
      form.field("intervalSeconds", {
        placeholder: "60",
        inputmode: "numeric",
        hint: "From 10 to 86400, which is a day.",
      }),
      more(
        "Slow Git servers",
        form.field("timeoutSeconds", { placeholder: "60", inputmode: "numeric", hint: "Up to 900." }),
      ),
    );
  }

  function footer() {
    const cancel = test
      ? button("Stop the test", { onclick: () => test?.abort() })
      : h("a", { class: "button", href: href("/stacks") }, "Cancel");
    return [
      test && notice("busy", "A server is reading the repository. Nothing is deployed yet."),
      failure && failureNotice("The repository was not added.", failure),
      h(
        "div",
        { class: "row end" },
        cancel,
        button("Test and show the plan", { type: "submit", kind: "primary", "aria-disabled": Boolean(test) }),
      ),
    ];
  }

  function content() {
    if (cluster.isPast)
      return emptyState({ icon: "history", title: "The past cannot be changed", action: backToNow() });
    if (cluster.isForbidden("Sync")) {
      const detail = "An administrator can bind a role for the resource syncs to you.";
      return emptyState({ icon: "lock", title: "You may not add Git repositories", detail });
    }
    const access = group("Credentials", credentials.view(form.value("url")));
    return h(
      "form",
      { class: "stack", onsubmit, novalidate: true },
      repository(),
      permissions(),
      access,
      updates(),
      footer(),
    );
  }

  return () =>
    h(
      "div",
      { class: "stack git-add" },
      pageHeader(TITLE, "Each folder with a Compose file becomes a stack, and each new commit is deployed."),
      card({}, content()),
    );
}

function askToAdd(spec, plan) {
  async function action(signal) {
    try {
      await syncAction("Add", { ...spec, commit: plan.commit }, signal);
    } catch (error) {
      if (!signal.aborted) throw error;
      throw new Error("Adding was stopped. If it had already finished, the page Stacks lists the repository.");
    }
    await untilShown({ kind: "Sync", metadata: { name: spec.name } }, signal);
    navigate(href("/stacks"));
    return `Added the repository ${spec.name}`;
  }
  const failure = (error) => failureNotice("Go back, and test the repository again.", error);
  confirmAction({
    title: `Add the repository ${spec.name}?`,
    label: "Add and deploy",
    cancelLabel: () => "Back",
    body: () => planView(plan, spec.prune),
    action,
    failure,
  });
}

const group = (legend, ...fields) =>
  h("fieldset", null, h("legend", null, legend), h("div", { class: "stack" }, fields));

const option = (label, hint, props) =>
  h(
    "label",
    { class: "git-option" },
    h("input", props),
    h("span", null, label, h("span", { class: "muted small" }, hint)),
  );

const suggestions = (id, values) =>
  h(
    "datalist",
    { key: id, id },
    values.map((value) => h("option", { value })),
  );
