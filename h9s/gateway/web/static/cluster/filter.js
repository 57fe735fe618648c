// What the filters and the search match. Pure.

import { pairsOf } from "../core/objects.js";

const texts = new WeakMap();

const wordsOf = (query = "") => query.toLowerCase().split(/\s+/).filter(Boolean);

/** Whether each word of `query` occurs in one of `parts`, in any case. */
export function hasWords(parts, query) {
  const whole = parts.join("\n").toLowerCase();
  return wordsOf(query).every((word) => whole.includes(word));
}

function searchText(object) {
  if (!texts.has(object)) {
    const { name, namespace, labels } = object.metadata;
    const spec = object.spec?.template?.spec ?? object.spec;
    const images = Array.isArray(spec?.containers) ? spec.containers.map((each) => each?.image) : [];
    // A custom object may have anything in its spec.
    const parts = [object.kind, namespace, name, spec?.nodeName, ...images, ...pairsOf(labels)].filter(
      (each) => typeof each === "string",
    );
    texts.set(object, parts.join("\n").toLowerCase());
  }
  return texts.get(object);
}

/**
 * The objects in which each word of `query` occurs: in kind, namespace, name, node, an image, a label as
 * `key=value`, or the string that `extra(object)` returns. Without a word, it is `objects` itself.
 * @param {ApiObject[]} objects
 * @param {string} [query]
 * @param {(object: ApiObject) => string} [extra]
 */
export function matching(objects, query, extra) {
  const words = wordsOf(query);
  if (!words.length) return objects;
  const has = (object, word) => searchText(object).includes(word) || extra?.(object).toLowerCase().includes(word);
  return objects.filter((object) => words.every((word) => has(object, word)));
}
