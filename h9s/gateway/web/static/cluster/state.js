// What pages read: the cluster as it is now, or as it was at the revision in the URL's parameter `at`.

import { redraw } from "../core/dom.js";
import { route } from "../core/router.js";
import { Cache } from "./cache.js";
import { Informer, loadRevision } from "./informer.js";
import { RESOURCES, resourceOf } from "./resources.js";

export const STACK_LABEL = "h9s.io/stack";
const REHEARSAL_NAMESPACE = /.--rehearsal-[0-9a-f]{6}$/;
const EMPTY = new Cache();
let informer = new Informer();
let past = { at: undefined, cache: null, error: null, loading: null };

function reset() {
  past.loading?.abort();
  informer = new Informer();
  past = { at: undefined, cache: null, error: null, loading: null };
}

/** Follow the cluster until `signal` aborts. */
export function connect(signal) {
  reset();
  informer.run(signal);
  const own = informer;
  signal.addEventListener("abort", () => own === informer && reset());
}

/** Load the revision that the URL names, if it has changed. Until it is there, the last one shows. */
export function followRoute() {
  const { at } = route.params;
  if (at === past.at) return;
  past.loading?.abort();
  const next = { at, cache: at ? (past.cache ?? informer.cache) : null, error: null, loading: null };
  past = next;
  if (!at) return;
  next.loading = new AbortController();
  loadRevision(at, next.loading.signal)
    .then(
      (cache) => (next.cache = cache),
      (error) => Object.assign(next, { cache: null, error }),
    )
    .finally(() => {
      next.loading = null;
      redraw();
    });
}

/** @returns {Cache} */
const shown = () => (past.at ? past.cache : informer.cache) ?? EMPTY;

export const cluster = {
  get isLoaded() {
    return shown() !== EMPTY;
  },
  /** Whether the page shows an earlier revision. Nothing may be changed then. */
  get isPast() {
    return Boolean(past.at);
  },
  get isLoadingPast() {
    return Boolean(past.loading);
  },
  /** Why the earlier revision cannot be shown, or null. */
  get pastError() {
    return past.error;
  },
  /** Why the present is out of date, or null. */
  get error() {
    return informer.error;
  },
  get revision() {
    return shown().revision;
  },
  get latestRevision() {
    return informer.cache?.revision ?? 0;
  },
  /** The time that the page shows, in milliseconds since 1970. */
  now: () => (past.at && shown().time) || Date.now(),
  healthOf: (object) => shown().healthOf(object),
  isForbidden: (kind) => shown().forbidden.has(kind),
  get: (kind, namespace, name) => shown().get(kind, RESOURCES.get(kind)?.namespaced ? namespace : "", name),
  /** All objects of a kind, by namespace and name. Read the array only, and do not keep it. */
  all: (kind) => shown().list(kind),
  /** Like `all`, in the present, whatever the page shows. */
  allNow: (kind) => (informer.cache ?? EMPTY).list(kind),
  /** Like `all`, in one namespace. */
  allIn: (kind, namespace) =>
    shown()
      .list(kind)
      .filter((each) => each.metadata.namespace === namespace),
  /** Like `all`, in the namespace that the user has chosen. */
  list: (kind) => inNamespace.get(kind)(),
  /** The objects of followed kinds that name this one as an owner, in no order. */
  ownedBy: (owner) => shown().related(`owner ${owner.metadata.uid}`),
  podsOn: (nodeName) => shown().related(`node ${nodeName}`),
  slicesOf: ({ metadata }) => shown().related(`service ${metadata.namespace} ${metadata.name}`),
  /** In no order. With those of an earlier object of the same name. */
  eventsOf: ({ kind, metadata }) => shown().related(`event ${kind} ${metadata.namespace ?? ""} ${metadata.name}`),
};

/** Whether an object is the namespace of a rehearsal, or is in one. What fails there harms nothing. */
export const isOfRehearsal = ({ kind, metadata }) =>
  REHEARSAL_NAMESPACE.test((kind === "Namespace" ? metadata.name : metadata.namespace) ?? "");

/** An object and all that it owns, through any owners, down to the pods. */
export function withDependents(object) {
  // A Set visits what is added while it is read, and each object once, even if owners form a circle.
  const below = new Set([object]);
  for (const owner of below) if (owner.kind !== "Pod") for (const each of cluster.ownedBy(owner)) below.add(each);
  return [...below];
}

/**
 * The pods below an object, through any owners; a pod's is the pod itself, a node's those that run on it,
 * and a stack's those with its label.
 * @param {ApiObject} object
 */
export function podsOf(object) {
  const kind = resourceOf(object)?.kind;
  if (kind === "Pod") return [object];
  if (kind === "Node") return cluster.podsOn(object.metadata.name);
  if (object.kind === "Stack" && object.apiVersion === "h9s.io/v1") {
    const { namespace, name } = object.metadata;
    return cluster.allIn("Pod", namespace).filter((each) => each.metadata.labels?.[STACK_LABEL] === name);
  }
  return withDependents(object).filter((each) => each.kind === "Pod");
}

/**
 * Wrap `compute` so that it runs again only if an object of one of `kinds`, the chosen namespace or an
 * argument has changed.
 * @template Result
 * @param {string[]} kinds
 * @param {(...args: any[]) => Result} compute
 * @returns {(...args: any[]) => Result}
 */
export function memoized(kinds, compute) {
  let [inputs, result] = [[], undefined];
  return (...args) => {
    const next = [shown(), route.params.namespace, ...kinds.map((kind) => shown().version(kind)), ...args];
    if (next.length !== inputs.length || next.some((value, index) => value !== inputs[index])) {
      result = compute(...args);
      inputs = next;
    }
    return result;
  };
}

const inNamespace = new Map(
  [...RESOURCES.values()].map(({ kind, namespaced }) => [
    kind,
    memoized([kind], () => {
      const { namespace } = route.params;
      return cluster.all(kind).filter((each) => !namespace || !namespaced || each.metadata.namespace === namespace);
    }),
  ]),
);
