// The form that gives a person access to a stack, or makes an administrator. It says first what would follow.

import { button, notice, status, text, withCode } from "../components/basics.js";
import { selectField, textField } from "../components/fields.js";
import { confirmAction } from "../components/overlays.js";
import { perArguments, query, sleep } from "../core/async.js";
import { h } from "../core/dom.js";
import { capitalized, listed } from "../core/format.js";
import { mayDoEverything, mayGiveAccess } from "./api.js";
import { giveAccess, planAccess } from "./giving.js";
import { RIGHTS, describeGrant } from "./grants.js";
import { nodesWithoutIsolation, objectsOutsideStacks, stacksByNamespace } from "./namespaces.js";
import { bullets, checkField, lifetimeChoice, showToken } from "./parts.js";

const TYPING_PAUSE_MS = 400;
const ADMINISTRATOR = "cluster-admin";
const FORBIDDEN = "host folders, the Docker socket, privileges or published ports below 1024";
const ABOUT = {
  view:
    "Sees the services, their logs and their history, but no Secrets and no variables that go into `environment`. " +
    "Can read a password that is written in the Compose file, a config or a label, or printed in a log.",
  edit: "Deploys, restarts and removes the stack, opens terminals in it, and can read all its passwords and data.",
  [ADMINISTRATOR]: "Can do everything: read all passwords, manage people, and become root on the machines.",
};

/** The button that opens the form, for those who may use it. With a stack, the form is about that one. */
export function giveAccessButton(stack) {
  if (!mayGiveAccess(stack?.metadata.namespace)) return null;
  // The form must know whether it can offer to make an administrator.
  if (!stack && mayDoEverything() === undefined) return null;
  const props = { key: "access", icon: "people", onclick: () => openForm(stack) };
  return button("Give access", { ...props, kind: stack ? undefined : "primary" });
}

function openForm(stack) {
  const place = stack ? `${stack.metadata.namespace}/${stack.metadata.name}` : "";
  const values = { name: "", role: "view", place };
  const lifetime = lifetimeChoice();
  let attempts = 0;
  let checkOf = null;

  /** What the user has entered, or null while that is incomplete. */
  function wish() {
    const name = values.name.trim();
    const [namespace, stackName] = values.role === ADMINISTRATOR ? ["", ""] : values.place.split("/");
    return name && (namespace || values.role === ADMINISTRATOR)
      ? { name, role: values.role, namespace, stackName }
      : null;
  }

  /** The check of what was entered. Each has its own answers, so that no consent holds for another case. */
  const check = () => (checkOf && wish() ? checkOf(wish(), attempts) : null);

  function startCheck(signal, wanted) {
    async function load() {
      await sleep(TYPING_PAUSE_MS, signal);
      signal.throwIfAborted();
      return planAccess(wanted, signal);
    }
    return { wanted, plan: query(load, signal), answers: { confine: true, removeLeftOver: false, trust: false } };
  }

  function Body(_, signal) {
    checkOf = perArguments(signal, startCheck);
    return () => {
      const rights = [...RIGHTS].filter(([role]) => role !== ADMINISTRATOR || (!stack && mayDoEverything()));
      const current = check();
      return h(
        "div",
        { class: "stack" },
        textField("Name", values, "name", { placeholder: "alice" }),
        selectField("Rights", values, "role", rights),
        h("p", { class: "muted small people-hint" }, withCode(ABOUT[values.role])),
        !stack && values.role !== ADMINISTRATOR && selectField("Stack", values, "place", stackOptions()),
        current?.plan.value?.isNew !== false && lifetime.field(),
        current && h("div", { key: "check", class: "stack" }, checkView(current)),
      );
    };
  }

  async function action() {
    const { wanted, plan, answers } = check();
    const { name, namespace, stackName } = wanted;
    // The form may have been open for a while.
    if (JSON.stringify(await planAccess(wanted)) !== JSON.stringify(plan.value)) {
      attempts += 1;
      throw new Error("Something has changed since the check. Nothing was saved: read it again, and confirm.");
    }
    const options = { confines: willConfine(plan.value, answers), seconds: lifetime.seconds() };
    const token = await giveAccess(wanted, plan.value, options);
    if (!token) return `${name} has the new access`;
    showToken(name, token, namespace ? `/stacks/${namespace}/${encodeURIComponent(stackName)}` : "/");
  }

  confirmAction({
    title: stack ? `Give access to ${stack.metadata.name}` : "Give access",
    label: "Give access",
    body: () => h(Body),
    isReady: () => Boolean(check()) && isAgreed(check()),
    failure: errorNotice,
    action,
  });
}

const errorNotice = (error) =>
  notice("error", text(error.code === undefined ? error.message : capitalized(error.message)));

function stackOptions() {
  const options = [...stacksByNamespace()].flatMap(([namespace, names]) =>
    names.map((name) => [`${namespace}/${name}`, name === namespace ? name : `${name} in ${namespace}`]),
  );
  options.sort(([, one], [, other]) => one.localeCompare(other));
  return [["", options.length ? "Choose a stack" : "There are no stacks yet"], ...options];
}

const canConfine = ({ confinement }) => Boolean(confinement) && !confinement.isInPlace && !confinement.obstacles.length;
const willConfine = (plan, answers) => canConfine(plan) && answers.confine;
const hasLeftOvers = (plan) => plan.isNew && plan.removed.length > 0;
const describeBinding = (binding) => `${describeGrant({ binding, group: "" })} (${binding.metadata.name})`;

function isAgreed({ plan: { value: plan }, answers }) {
  if (!plan || (hasLeftOvers(plan) && !answers.removeLeftOver)) return false;
  return answers.trust || !waysToRoot(plan, answers).length;
}

/** Why an editor could become root on the machines. It is empty if the confinement prevents that. */
function waysToRoot(plan, answers) {
  const { confinement, accountBindings } = plan;
  if (!confinement) return [];
  const ways = [];
  if (!confinement.isInPlace && !willConfine(plan, answers)) {
    ways.push("The namespace is not confined, so a deploy can mount any folder of a machine.");
  } else if (confinement.obstacles.length) {
    ways.push("What breaks the rules of the confinement may still be running.");
  }
  const nodes = nodesWithoutIsolation();
  if (nodes.length) ways.push(`Services on ${listed(nodes)} run as plain processes, which no confinement isolates.`);
  for (const binding of accountBindings) {
    ways.push(`A service can use the rights of a service account: ${describeBinding(binding)}.`);
  }
  return ways;
}

function checkView({ wanted, plan: { value: plan, error }, answers }) {
  if (error) return errorNotice(error);
  if (!plan) return h("p", { role: "status" }, status({ level: "busy", label: "Checking" }));
  const ways = waysToRoot(plan, answers);
  return [
    plan.isNew ? leftOverNotice(wanted, plan, answers) : existingNotice(wanted, plan),
    wanted.namespace && scopeNotice(wanted),
    wanted.role === "view" && h("p", null, "A viewer cannot run anything, so the namespace need not be confined."),
    plan.confinement && confinementView(wanted, plan.confinement, answers),
    ways.length > 0 &&
      notice(
        "warning",
        h("p", { class: "strong" }, text(`${wanted.name} can become root on the machines.`)),
        bullets(ways),
        checkField(`I trust ${wanted.name} with the whole cluster`, answers, "trust"),
      ),
  ];
}

function leftOverNotice({ name }, plan, answers) {
  if (!hasLeftOvers(plan)) return null;
  return notice(
    "warning",
    h("p", null, text(`Role bindings still name ${name}, perhaps a revoked user. They would give the new one:`)),
    bullets(plan.removed.map(describeBinding)),
    h("p", null, "Choose another name, or remove them."),
    checkField(`Take ${name} out of these bindings`, answers, "removeLeftOver"),
  );
}

function existingNotice({ name }, { kept, removed }) {
  const lines = [
    ...removed.map((binding) => `Loses: ${describeGrant({ binding, group: "" })}`),
    ...kept.map((grant) => `Keeps: ${describeGrant(grant)}`),
  ];
  return notice(
    "info",
    h("p", null, text(`${name} exists already, and needs no new token. For another person, choose another name.`)),
    lines.length > 0 && bullets(lines),
  );
}

function scopeNotice({ namespace, stackName }) {
  const stacks = (stacksByNamespace().get(namespace) ?? []).filter((each) => each !== stackName);
  const others = [...stacks.map((each) => `the stack ${each}`), ...objectsOutsideStacks(namespace)];
  const scope = `The access is for the whole namespace ${namespace}, and for all that is deployed there later.`;
  if (!others.length) return h("p", null, text(scope));
  return notice("warning", text(`${scope} It also holds ${listed(others, 6)}.`));
}

function confinementView({ namespace }, { isInPlace, obstacles, networks, hosts }, answers) {
  if (obstacles.length) {
    const heading = isInPlace
      ? `The namespace ${namespace} is confined, but this breaks its rules:`
      : `The namespace ${namespace} will not be confined. This stands in the way:`;
    const items = obstacles.map((each) => h("li", null, withCode(capitalized(each))));
    const rules = h("p", null, `A confined namespace cannot use ${FORBIDDEN}.`);
    return notice("warning", h("p", null, text(heading)), h("ul", { class: "people-bullets small" }, items), rules);
  }
  if (isInPlace) return h("p", null, text(`The namespace ${namespace} is confined already.`));
  const effects = [
    "Nothing that is there now breaks the rules.",
    `Nobody, not even you, can then use ${FORBIDDEN} there.`,
    networks.length > 0 && `It keeps these shared networks, and reaches other stacks on them: ${networks.join(", ")}.`,
    hosts.length > 0 && `It is limited to its host names, whose certificates are still renewed: ${hosts.join(", ")}.`,
  ];
  return h(
    "div",
    null,
    checkField(`Confine the namespace ${namespace}`, answers, "confine"),
    answers.confine && bullets(effects.filter(Boolean)),
  );
}
