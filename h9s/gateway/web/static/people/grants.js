// Works out from the role bindings what a person may access. Pure.

/**
 * A binding that applies to a person. `group` is the group through which it does, or "" if it names the person.
 * @typedef {{binding: ApiObject, group: string}} Grant
 */

/** The rights that the page gives, by the name of their ClusterRole. */
export const RIGHTS = new Map([
  ["view", "View"],
  ["edit", "Edit"],
  ["cluster-admin", "Administrator"],
]);

export const isUserSubject = (subject, name) => subject.kind === "User" && subject.name === name;

/** The name of a binding's ClusterRole, or "" if it has a Role. */
export const clusterRoleOf = (binding) => (binding.roleRef.kind === "ClusterRole" ? binding.roleRef.name : "");

/**
 * The bindings that apply to a user with this name and these groups, whether or not the User exists.
 * @param {ApiObject[]} bindings
 * @param {string} name
 * @param {string[]} groups
 * @returns {Grant[]}
 */
export function grantsOf(bindings, name, groups = []) {
  const grants = [];
  for (const binding of bindings) {
    const subjects = binding.subjects ?? [];
    const group = subjects.find((each) => each.kind === "Group" && groups.includes(each.name));
    if (subjects.some((each) => isUserSubject(each, name))) grants.push({ binding, group: "" });
    if (group) grants.push({ binding, group: group.name });
  }
  return grants;
}

/** "Edit in the namespace shop", or "Administrator of the whole cluster, through the group ops". */
export function describeGrant({ binding, group }) {
  const { namespace } = binding.metadata;
  const role = clusterRoleOf(binding);
  const rights = RIGHTS.get(role) ?? `Role ${binding.roleRef.name}`;
  const place = namespace ? `the namespace ${namespace}` : "the whole cluster";
  return `${rights} ${role === "cluster-admin" ? "of" : "in"} ${place}${group && `, through the group ${group}`}`;
}

/** The roles that every cluster gives to all service accounts. They only read what is no secret. */
const HARMLESS_ROLES = [
  "system:basic-user",
  "system:discovery",
  "system:public-info-viewer",
  "system:service-account-issuer-discovery",
];

/**
 * The bindings that apply to a service account of the namespace. An editor can run a pod as any of these accounts.
 * @param {ApiObject[]} bindings
 * @param {string} namespace
 */
export function bindingsOfAccounts(bindings, namespace) {
  const groups = ["system:authenticated", "system:serviceaccounts", `system:serviceaccounts:${namespace}`];
  function isAccount(subject, binding) {
    if (subject.kind === "User") return subject.name.startsWith(`system:serviceaccount:${namespace}:`);
    if (subject.kind === "Group") return groups.includes(subject.name);
    return (subject.namespace || binding.metadata.namespace) === namespace;
  }
  return bindings
    .filter((binding) => !HARMLESS_ROLES.includes(clusterRoleOf(binding)))
    .filter((binding) => binding.subjects?.some((subject) => isAccount(subject, binding)));
}

/** Whether the rule of a role allows changing the namespace, and so ending its confinement. */
export function allowsRelabeling({ apiGroups = [], resources = [], verbs = [], resourceNames = [] }, namespace) {
  const has = (list, ...wanted) => list.some((each) => each === "*" || wanted.includes(each));
  const hasName = !resourceNames.length || resourceNames.includes(namespace);
  return has(apiGroups, "") && has(resources, "namespaces") && has(verbs, "update", "patch") && hasName;
}
