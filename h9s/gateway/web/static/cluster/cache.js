// The objects of a cluster at one revision, with the indexes that pages need.

const NONE = Object.freeze([]);
const keyOf = (namespace, name) => `${namespace ?? ""} ${name}`;
const objectKey = (object) => keyOf(object.metadata.namespace, object.metadata.name);

/** The terms under which `related` finds an object. */
function termsOf(object) {
  const terms = (object.metadata.ownerReferences ?? NONE).map((owner) => `owner ${owner.uid}`);
  if (object.kind === "Pod" && object.spec?.nodeName) terms.push(`node ${object.spec.nodeName}`);
  if (object.kind === "Event" && object.involvedObject) {
    const { kind, namespace, name } = object.involvedObject;
    terms.push(`event ${kind} ${keyOf(namespace, name)}`);
  }
  const service = object.kind === "EndpointSlice" && object.metadata.labels?.["kubernetes.io/service-name"];
  if (service) terms.push(`service ${keyOf(object.metadata.namespace, service)}`);
  return terms;
}

/**
 * A diagnosis of the API, as pages read it.
 * @param {Fields} diagnosis
 * @returns {Health}
 */
export function healthFrom({ level, state, cause = "", nextStep, suggestsLog, evidence, chain, nodes, unseen, log }) {
  const label = state ?? "Active";
  return { level, label, hasState: Boolean(state), cause, nextStep, suggestsLog, evidence, chain, nodes, unseen, log };
}

/** Objects are never changed: a change replaces them. */
export class Cache {
  revision = 0;
  /** The revision's time, in milliseconds since 1970. */
  time = 0;
  /** The kinds of which the user may see nothing. */
  forbidden = new Set();
  /** @type {Map<string, {health?: Health}>} By uid: all versions of an object share one. */
  #slots = new Map();
  // Pages ask for the health of 10,000 pods in a frame, and an object is a quicker key than its uid.
  #slotsByObject = new WeakMap();
  /** @type {Map<string, {keys: string[], objects: ApiObject[], version: number}>} */
  #collections = new Map();
  /** @type {Map<string, Set<ApiObject>>} */
  #index = new Map();

  #collection(kind) {
    if (!this.#collections.has(kind)) this.#collections.set(kind, { keys: [], objects: [], version: 0 });
    return this.#collections.get(kind);
  }

  /** All objects of a kind, by namespace and name. The array is the cache's own: read it only. */
  list(kind) {
    return this.#collection(kind).objects;
  }

  get(kind, namespace, name) {
    const { keys, objects } = this.#collection(kind);
    const key = keyOf(namespace, name);
    const position = bisect(keys, key);
    return keys[position] === key ? objects[position] : undefined;
  }

  /** Grows with each change of an object of this kind, or of its health. */
  version(kind) {
    return this.#collection(kind).version;
  }

  related(term) {
    return [...(this.#index.get(term) ?? NONE)];
  }

  put(object) {
    this.#replace(object, [object]);
    this.#slotsByObject.set(object, this.#slot(object.metadata.uid));
  }

  delete(object) {
    this.#replace(object, NONE);
    this.#slots.delete(object.metadata.uid);
  }

  #slot(uid) {
    if (!this.#slots.has(uid)) this.#slots.set(uid, { health: undefined });
    return this.#slots.get(uid);
  }

  healthOf(object) {
    return (this.#slotsByObject.get(object) ?? this.#slots.get(object.metadata.uid))?.health;
  }

  diagnose(diagnosis) {
    const health = healthFrom(diagnosis);
    for (const uid of diagnosis.uids) this.#slot(uid).health = health;
    this.#collection(diagnosis.kind).version += 1;
  }

  #replace(object, replacements) {
    const collection = this.#collection(object.kind);
    const key = objectKey(object);
    const position = bisect(collection.keys, key);
    const present = collection.keys[position] === key ? 1 : 0;
    collection.keys.splice(position, present, ...replacements.map(() => key));
    collection.version += 1;
    for (const old of collection.objects.splice(position, present, ...replacements)) {
      for (const term of termsOf(old)) {
        this.#index.get(term)?.delete(old);
        if (!this.#index.get(term)?.size) this.#index.delete(term);
      }
    }
    for (const term of replacements.flatMap(termsOf)) {
      this.#index.set(term, (this.#index.get(term) ?? new Set()).add(object));
    }
  }
}

/** The first position in sorted `keys` that is not before `key`. */
function bisect(keys, key) {
  let [low, high] = [0, keys.length];
  while (low < high) {
    const middle = (low + high) >> 1;
    if (keys[middle] < key) low = middle + 1;
    else high = middle;
  }
  return low;
}
