// The objects for what the form says. Pure. A wrong value is passed on as it is, for the cluster to explain.

/** "registry:5000/team/My_App:1.2" gives "my-app", which a Service may be called too. */
export function nameOf(image) {
  const repository = image.trim().split("@")[0].split("/").at(-1).split(":")[0];
  const words = repository.toLowerCase().replace(/[^a-z0-9]+/g, "-");
  return words
    .replace(/^[^a-z]+/, "")
    .slice(0, 63)
    .replace(/-$/, "");
}

const numberOf = (text) => (/^-?\d{1,15}$/.test(text) ? Number(text) : text);

/** A bare number is MiB. So are "256m" and "256 MB": nobody means thousandths of a byte. */
function memoryOf(text) {
  const match = /^(\d+(?:\.\d+)?) *(?:([mg])i?b?)?$/i.exec(text);
  return match ? `${match[1]}${(match[2] ?? "M").toUpperCase()}i` : text;
}

/** The rows that are filled in. */
export const givenVariables = (variables) => variables.filter(({ name, value }) => name.trim() || value);

/** A Deployment; a Service if there is a port; and first the Namespace, if `isNamespaceNew`. */
export function objectsOf(form, isNamespaceNew) {
  const [image, name, namespace, replicas, port, memory] = [
    "image",
    "name",
    "namespace",
    "replicas",
    "port",
    "memory",
  ].map((field) => form[field].trim());
  const labels = { app: name };
  const metadata = { name, namespace, labels };
  const env = givenVariables(form.variables).map((each) => ({ name: each.name.trim(), value: each.value }));
  const container = {
    name,
    image,
    ports: port ? [{ containerPort: numberOf(port) }] : undefined,
    env: env.length ? env : undefined,
    resources: memory ? { requests: { memory: memoryOf(memory) }, limits: { memory: memoryOf(memory) } } : undefined,
  };
  const template = { metadata: { labels }, spec: { containers: [container] } };
  const spec = { replicas: numberOf(replicas), selector: { matchLabels: labels }, template };
  const service = {
    type: form.isExposed ? "NodePort" : undefined,
    selector: labels,
    ports: [{ port: numberOf(port) }],
  };
  return [
    isNamespaceNew && { apiVersion: "v1", kind: "Namespace", metadata: { name: namespace } },
    { apiVersion: "apps/v1", kind: "Deployment", metadata, spec },
    port && { apiVersion: "v1", kind: "Service", metadata, spec: service },
  ].filter(Boolean);
}

/** @type {[RegExp, string][]} */
const FIELDS = [
  [/\.image$/, "image"],
  [/^metadata\.namespace$/, "namespace"],
  [/\.replicas$/, "replicas"],
  [/\.ports\[/, "port"],
  [/\.resources\./, "memory"],
  [/\.name$|labels|selector/i, "name"],
];

/** The field of the form that a problem is about, such as "port" or "variable 0"; undefined if there is none. */
export function fieldOf({ path = "", line }, isNamespaceNew) {
  const variable = /\.env\[(\d+)]/.exec(path);
  if (variable) return `variable ${variable[1]}`;
  if (path.endsWith(".env")) return "variable 0";
  const isOfNamespace = isNamespaceNew && line <= 4;
  return isOfNamespace ? "namespace" : FIELDS.find(([pattern]) => pattern.test(path))?.[1];
}
