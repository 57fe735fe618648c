// Gives a person access: plans it with dry runs, and then makes all of it or nothing.

import { bind, createToken, createUser, deleteUser, readPeople, readRules, unbind } from "./api.js";
import { allowsRelabeling, bindingsOfAccounts, clusterRoleOf, grantsOf } from "./grants.js";
import { confine, isOfSystem, planConfinement } from "./namespaces.js";

/**
 * @typedef {object} Wish
 * @property {string} name
 * @property {string} role The name of a ClusterRole.
 * @property {string} namespace It is "" for an administrator.
 *
 * @typedef {object} Plan
 * @property {boolean} isNew The User does not exist yet.
 * @property {import("./grants.js").Grant[]} kept What the person can access already, and keeps.
 * @property {ApiObject[]} removed The bindings to take the name out of. For a new user, they are left over from an
 *   earlier one. Otherwise they have the rights that the new ones replace.
 * @property {import("./namespaces.js").Confinement | null} confinement Only an editor can run pods, and needs it.
 * @property {ApiObject[]} accountBindings What an editor gets beyond the namespace, through its service accounts.
 */

/**
 * Try each step without saving it. Throws an error with the cause if one would fail.
 * @param {Wish} wish
 * @param {AbortSignal} [signal]
 * @returns {Promise<Plan>}
 */
export async function planAccess({ name, role, namespace }, signal) {
  if (isOfSystem(namespace)) {
    throw new Error(`The namespace ${namespace} belongs to the cluster itself. Deploy the stack in another one.`);
  }
  const dryRun = { dryRun: true, signal };
  const { users, bindings } = await readPeople(signal);
  const user = users.find((each) => each.metadata.name === name);
  if (!user) await createUser({ metadata: { name } }, dryRun).catch(explainInvalidName);

  const grants = grantsOf(bindings, name, user?.spec?.groups);
  const isHere = ({ binding, group }) => !group && (binding.metadata.namespace ?? "") === namespace;
  if (user && grants.some((grant) => isHere(grant) && clusterRoleOf(grant.binding) === role)) {
    throw new Error(`${name} has this access already. To replace a lost token, choose New token on the page People.`);
  }
  const isReplaced = (grant) => isHere(grant) && ["view", "edit"].includes(clusterRoleOf(grant.binding));
  const removed = grants.filter((grant) => !user || isReplaced(grant));
  await bind(name, role, namespace, dryRun);
  for (const { binding } of removed) await unbind(name, binding, dryRun);

  return {
    isNew: !user,
    kept: grants.filter((grant) => !removed.includes(grant)),
    removed: removed.map((grant) => grant.binding),
    confinement: role === "edit" ? await planConfinement(namespace, signal) : null,
    accountBindings: role === "edit" ? await bindingsBeyond(bindings, namespace, signal) : [],
  };
}

/** The bindings that give a service account of the namespace rights outside it, or the right to end its confinement. */
async function bindingsBeyond(bindings, namespace, signal) {
  const found = [];
  for (const binding of bindingsOfAccounts(bindings, namespace)) {
    if (binding.metadata.namespace !== namespace) found.push(binding);
    else if ((await readRules(binding, signal)).some((rule) => allowsRelabeling(rule, namespace))) found.push(binding);
  }
  return found;
}

function explainInvalidName(error) {
  if (!error.status?.details?.causes?.some((cause) => cause.field === "metadata.name")) throw error;
  throw new Error("A name has up to 64 letters from A to Z, digits and @ . _ + -, and begins with a letter or digit.");
}

/**
 * Carry out a plan, and return the token of a new user, or null. If a step fails, the earlier ones are undone.
 * @param {Wish} wish
 * @param {Plan} plan
 * @param {{confines: boolean, seconds: number}} options
 */
export async function giveAccess({ name, role, namespace }, plan, { confines, seconds }) {
  const done = [];
  // These steps come last, because they are not undone.
  const removals = [];
  try {
    let token = null;
    if (plan.isNew) {
      const user = await createUser({ metadata: { name } });
      done.push({ what: `the user ${name}`, undo: () => deleteUser(user) });
      token = await createToken(name, seconds);
    }
    // The confinement comes first, so that the person never has the rights without it.
    if (confines) done.push({ what: "the confinement", undo: await confine(namespace, plan.confinement) });
    const binding = await bind(name, role, namespace);
    done.push({ what: `the role binding ${binding.metadata.name}`, undo: () => unbind(name, binding) });
    for (const each of plan.removed) {
      await unbind(name, each);
      removals.push(`taking ${name} out of the role binding ${each.metadata.name}`);
    }
    return token;
  } catch (error) {
    // Without an answer, the binding may exist. Somebody who has a token must then not lose the confinement.
    const mayHaveAccess = !plan.isNew && [0, 504].includes(error.code);
    const left = mayHaveAccess ? done.map((step) => step.what) : await undoAll(done);
    left.push(...removals);
    if (!left.length) throw error;
    throw new Error(`${error.message} (This was not undone: ${left.join(", ")}.)`);
  }
}

/** Undo the steps from last to first, and return what is left. A binding that stays keeps its confinement. */
async function undoAll(done) {
  for (let index = done.length - 1; index >= 0; index -= 1) {
    try {
      await done[index].undo();
    } catch {
      return done.slice(0, index + 1).map((step) => step.what);
    }
  }
  return [];
}
