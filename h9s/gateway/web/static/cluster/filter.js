// What the filters and the search match. Pure.

const texts = new WeakMap();

function searchText(object) {
  if (!texts.has(object)) {
    const { name, namespace, labels = {} } = object.metadata;
    const spec = object.spec?.template?.spec ?? object.spec;
    const images = Array.isArray(spec?.containers) ? spec.containers.map((each) => each.image) : [];
    const pairs = Object.entries(labels).map(([key, value]) => `${key}=${value}`);
    texts.set(object, [object.kind, namespace, name, spec?.nodeName, ...images, ...pairs].join("\n").toLowerCase());
  }
  return texts.get(object);
}

/**
 * The objects in which each word of `query` occurs: in kind, namespace, name, node, an image, a label as
 * `key=value`, or the string that `extra(object)` returns. Without a word, it is `objects` itself.
 */
export function matching(objects, query, extra) {
  const words = (query ?? "").toLowerCase().split(/\s+/).filter(Boolean);
  if (!words.length) return objects;
  const has = (object, word) => searchText(object).includes(word) || extra?.(object).toLowerCase().includes(word);
  return objects.filter((object) => words.every((word) => has(object, word)));
}
