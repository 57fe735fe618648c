// A small virtual DOM. Views describe elements with `h`, and `redraw` brings the document up to date.
// Strings only ever become text nodes and attribute values, so a user's text cannot be markup.

const SVG = "http://www.w3.org/2000/svg";
const PROPERTIES = new Set(["value", "checked", "selected"]);
const OVERRIDES = /[\u202a-\u202e\u2066-\u2069]/g;
const [NO_PROPS, NO_CHILDREN] = [{}, []];

/** Only instances count as nodes, so that no JSON of a user can pass for one. */
export class VNode {
  /**
   * @param {string | Component} type
   * @param {Props} props
   * @param {VNode[]} children
   * @param {string} [text] of the type "#text"
   */
  constructor(type, props, children, text) {
    this.type = type;
    this.props = props;
    this.children = children;
    this.text = text;
  }
}

/**
 * Describe an element or a component.
 *
 * `type` is a tag name, or a component: `(props, signal) => (props) => node`. Its outer function runs once and
 * holds its state, the inner one runs at each redraw. `signal` aborts when the component leaves the page.
 *
 * Props are attributes, except: `key` (identity among siblings), `ref` (called once with the element, when it
 * is in the document), `style` (an object), `class` (a string or an array), and `on…` (handlers, after which
 * the page redraws). Children may be nested arrays; null, undefined and booleans show nothing.
 * @param {string | Component} type
 * @param {Props | null} [props]
 * @param {...Child} children
 */
export function h(type, props, ...children) {
  return new VNode(type, props ?? NO_PROPS, flattened(children, []));
}

// Several times as fast as Array.flat.
function flattened(children, nodes) {
  for (const child of children) {
    if (Array.isArray(child)) flattened(child, nodes);
    else nodes.push(toNode(child));
  }
  return nodes;
}

function toNode(child) {
  if (child instanceof VNode) return child;
  return verbatim(child == null || typeof child === "boolean" ? "" : withVisibleOverrides(String(child)));
}

/** Controls of the writing direction can make a text read as another. This writes them as "<U+202E>". */
export const withVisibleOverrides = (text) => text.replace(OVERRIDES, codePointOf);
const codePointOf = (character) => `<U+${character.charCodeAt(0).toString(16).toUpperCase()}>`;

/** A text node in which such controls take effect. Only for text that must line up with an editable field. */
export const verbatim = (text) => new VNode("#text", NO_PROPS, NO_CHILDREN, text);

let root = null;
let isScheduled = false;
const pendingRefs = [];

/**
 * Show `view()` in `element` from now on.
 * @param {Element} element
 * @param {() => Child} view
 */
export function mount(element, view) {
  root = { element, view, children: [] };
  draw();
}

/** Draw the page again before the next frame. */
export function redraw() {
  if (isScheduled || !root) return;
  isScheduled = true;
  requestAnimationFrame(draw);
}

/** Draw at once. A hidden tab has no frames, so `redraw` waits until it shows. */
export function draw() {
  isScheduled = false;
  root.children = patchChildren(root.element, root.children, [root.view()].flat(Infinity).map(toNode));
  for (const call of pendingRefs.splice(0)) call();
}

// An instance is what a node has become: {node, dom, children}, or for a component {node, view, inner}.

const domOf = (instance) => instance.dom ?? domOf(instance.inner);
const isSame = (instance, node) => instance.node.type === node.type && instance.node.props.key === node.props.key;

function create(node, parent) {
  if (node.type === "#text") return { node, dom: document.createTextNode(node.text), children: [] };
  if (typeof node.type === "function") {
    const lifetime = new AbortController();
    const view = guarded(() => node.type(node.props, lifetime.signal));
    const instance = { node, lifetime, view: typeof view === "function" ? view : () => view };
    instance.inner = create(render(instance), parent);
    return instance;
  }
  const isSvg = node.type === "svg" || parent.namespaceURI === SVG;
  const dom = isSvg ? document.createElementNS(SVG, node.type) : document.createElement(node.type);
  const instance = { node, dom, children: patchChildren(dom, [], node.children) };
  patchProps(instance, {});
  if (node.props.ref) pendingRefs.push(() => node.props.ref(dom));
  return instance;
}

const render = (instance) => toNode(guarded(() => instance.view(instance.node.props, instance.node.children)));

// A component that fails shows its error in its own place. The rest of the page goes on.
function guarded(work) {
  try {
    return work();
  } catch (error) {
    console.error(error);
    return h("p", { class: "notice error", role: "alert" }, `This part cannot be shown: ${error.message}`);
  }
}

function patch(instance, node) {
  const before = instance.node;
  instance.node = node;
  if (instance.view) {
    const inner = render(instance);
    if (isSame(instance.inner, inner)) return patch(instance.inner, inner);
    const old = instance.inner;
    instance.inner = create(inner, domOf(old).parentNode);
    domOf(old).before(domOf(instance.inner));
    remove(old);
  } else if (node.type === "#text") {
    if (before.text !== node.text) instance.dom.data = node.text;
  } else {
    instance.children = patchChildren(instance.dom, instance.children, node.children);
    patchProps(instance, before.props);
  }
}

function patchChildren(parent, instances, nodes) {
  if (instances.length === nodes.length && nodes.every((node, index) => isSame(instances[index], node))) {
    nodes.forEach((node, index) => patch(instances[index], node));
    return instances;
  }
  const identity = (node, index) => (node.props.key === undefined ? index : `key ${node.props.key}`);
  const known = new Map(instances.map((instance, index) => [identity(instance.node, index), instance]));
  const result = nodes.map((node, index) => {
    const instance = known.get(identity(node, index));
    if (!instance || !isSame(instance, node)) return create(node, parent);
    known.delete(identity(node, index));
    patch(instance, node);
    return instance;
  });
  const kept = new Set(result);
  for (const instance of instances) if (!kept.has(instance)) remove(instance);
  // An element that moves loses the focus. So the focused one stays, and the others move around it.
  let next = parent.firstChild;
  for (const instance of result) {
    const dom = domOf(instance);
    if (dom === next || dom.contains(document.activeElement)) next = dom.nextSibling;
    else parent.insertBefore(dom, next);
  }
  return result;
}

function remove(instance) {
  abort(instance);
  domOf(instance).remove();
}

function abort(instance) {
  instance.lifetime?.abort();
  for (const child of instance.children ?? [instance.inner]) abort(child);
}

function patchProps(instance, before) {
  const { props } = instance.node;
  for (const name in before) if (!(name in props)) setProp(instance, name, undefined, before[name]);
  for (const name in props) {
    if (props[name] !== before[name] || PROPERTIES.has(name)) setProp(instance, name, props[name], before[name]);
  }
}

function setProp(instance, name, value, before) {
  const { dom } = instance;
  if (name === "key" || name === "ref") return;
  if (name.startsWith("on")) return listen(instance, name);
  if (name === "style") {
    for (const key in { ...before, ...value }) {
      if (value?.[key] !== before?.[key]) dom.style.setProperty(key, value?.[key] ?? "");
    }
  } else if (PROPERTIES.has(name)) {
    const wanted = name === "value" ? String(value ?? "") : Boolean(value);
    if (dom[name] !== wanted || dom.tagName === "OPTION") dom[name] = wanted;
  } else {
    const text = attributeText(name, value);
    if (text === null) dom.removeAttribute(name);
    else if (dom.getAttribute(name) !== text) dom.setAttribute(name, text);
  }
}

function attributeText(name, value) {
  if (Array.isArray(value)) return value.filter(Boolean).join(" ");
  if (typeof value === "boolean" && !name.startsWith("aria-")) return value ? "" : null;
  if (value == null) return null;
  return name === "title" ? withVisibleOverrides(String(value)) : String(value);
}

function listen(instance, name) {
  instance.events ??= new Set();
  if (instance.events.has(name)) return;
  instance.events.add(name);
  instance.dom.addEventListener(name.slice(2), async (event) => {
    redraw();
    await instance.node.props[name]?.(event);
    redraw();
  });
}

/** Load a style sheet, given as a URL. Await it at the top of a module, so that nothing shows unstyled. */
export function useStyles(url) {
  if ([...document.querySelectorAll("link")].some((link) => link.href === String(url))) return Promise.resolve();
  return new Promise((resolve, reject) => {
    const link = Object.assign(document.createElement("link"), { rel: "stylesheet", href: url, onload: resolve });
    link.onerror = () => {
      link.remove();
      reject(new Error(`${url} could not be loaded`));
    };
    document.head.append(link);
  });
}
