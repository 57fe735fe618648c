// What the user may do, so that the page offers only that. The apiservers still decide each request.

import { request } from "../core/api.js";
import { redraw } from "../core/dom.js";
import { perSession } from "../core/session.js";
import { WORKLOAD_KINDS } from "./relations.js";
import { RESOURCES } from "./resources.js";
import { cluster, memoized } from "./state.js";

const API = "/apis/authorization.k8s.io/v1";
const FRESH_MS = 30_000;
const RETRY_MS = 3000;
// Each namespace costs a request.
const MOST_NAMESPACES = 10;
const RUN_KINDS = [...WORKLOAD_KINDS, "Job", "CronJob", "Pod"];
const answers = perSession(() => new Map());

/**
 * Whether the user may do `verb` to a resource. It is undefined until the answer is there; then the page redraws.
 * Cheap enough for each redraw.
 *
 * `may("create", RESOURCES.get("Pod"), {namespace, name, subresource: "exec"})`
 * @param {string} verb
 * @param {{group: string, plural: string, namespaced?: boolean}} resource
 * @param {{namespace?: string, name?: string, subresource?: string}} place
 * @returns {boolean | undefined}
 */
export function may(verb, { group, plural, namespaced }, { namespace, name, subresource } = {}) {
  if (namespaced && namespace) {
    const rules = remembered(`rules ${namespace}`, () => review("SelfSubjectRulesReview", { namespace }));
    if (!rules) return undefined;
    if (rules.resourceRules?.some((rule) => allows(rule, verb, group, plural, subresource, name))) return true;
    if (!rules.incomplete) return false;
  }
  // The rules of a namespace do not say which of them hold outside it.
  const resourceAttributes = {
    verb,
    group,
    resource: plural,
    subresource,
    name,
    namespace: namespaced ? namespace : "",
  };
  const ask = () => review("SelfSubjectAccessReview", { resourceAttributes });
  return remembered(JSON.stringify(resourceAttributes), ask)?.allowed;
}

/** Like `may`, for one object. */
export const mayOn = (verb, resource, { metadata }, subresource) =>
  may(verb, resource, { namespace: metadata.namespace, name: metadata.name, subresource });

/**
 * Whether the user may not list a followed kind in a namespace, or without one in any. It may ask the cluster,
 * so call it only to explain why there is nothing to show.
 */
export function isHidden(kind, namespace) {
  const resource = RESOURCES.get(kind);
  if (cluster.isForbidden(kind)) return true;
  return resource.namespaced && Boolean(namespace) && may("list", resource, { namespace }) === false;
}

const namespacesNow = memoized([], () => {
  const names = [...RESOURCES.keys()].flatMap((kind) => cluster.allNow(kind).map((each) => each.metadata.namespace));
  return [...new Set(names)].filter(Boolean).sort();
});

/** The namespaces in which the user sees objects in the present, whatever the page shows. */
export const visibleNamespaces = () => namespacesNow(cluster.latestRevision);

/**
 * Whether to offer running a workload in a namespace, or without one in any; undefined until it is known. Who sees
 * everything, or too many namespaces, gets the offer without a question.
 */
export function mayRun(namespace) {
  if (![...RESOURCES.keys()].some(cluster.isForbidden)) return true;
  const namespaces = namespace ? [namespace] : visibleNamespaces();
  if (namespaces.length > MOST_NAMESPACES) return true;
  const found = namespaces.flatMap((each) =>
    RUN_KINDS.map((kind) => may("create", RESOURCES.get(kind), { namespace: each })),
  );
  return found.includes(true) || (found.includes(undefined) ? undefined : false);
}

function allows({ verbs, apiGroups, resources, resourceNames }, verb, group, plural, subresource, name) {
  const has = (list, ...values) => ["*", ...values].some((value) => list?.includes(value));
  const spellings = subresource ? [`${plural}/${subresource}`, `*/${subresource}`] : [plural];
  const isNamed = !resourceNames?.length || resourceNames.includes(name);
  return has(verbs, verb) && has(apiGroups, group) && has(resources, ...spellings) && isNamed;
}

async function review(kind, spec) {
  const body = { apiVersion: "authorization.k8s.io/v1", kind, spec };
  return (await request(`${API}/${kind.toLowerCase()}s`, { method: "POST", body })).status;
}

/** The last answer. An old one is asked for again. After a failure, which the page reports elsewhere, it stays. */
function remembered(key, ask) {
  if (!answers().has(key)) answers().set(key, { value: undefined, askAt: 0 });
  const answer = answers().get(key);
  if (performance.now() >= answer.askAt) {
    answer.askAt = Infinity;
    ask()
      .then(
        (value) => Object.assign(answer, { value, askAt: performance.now() + FRESH_MS }),
        () => (answer.askAt = performance.now() + RETRY_MS),
      )
      .finally(redraw);
  }
  return answer.value;
}
