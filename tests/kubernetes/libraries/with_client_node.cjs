// Everyday work with @kubernetes/client-node. commands.py describes the arguments and the commands.

const assert = require("node:assert/strict");
const { once } = require("node:events");
const { createInterface } = require("node:readline");
const { PassThrough, Readable } = require("node:stream");
const { text } = require("node:stream/consumers");
const { setTimeout: sleep } = require("node:timers/promises");
const k8s = require("@kubernetes/client-node");

const [namespace, name] = process.argv.slice(2);
const config = new k8s.KubeConfig();
config.loadFromDefault();
const core = config.makeApiClient(k8s.CoreV1Api);
const apps = config.makeApiClient(k8s.AppsV1Api);
const generic = k8s.KubernetesObjectApi.makeApiClient(config);
let resourceVersion;

function configMap(data) {
  return { apiVersion: "v1", kind: "ConfigMap", metadata: { name, namespace, labels: { owner: name } }, data };
}

async function objects() {
  const key = { name, namespace };
  const made = await core.createNamespacedConfigMap({ namespace, body: configMap({ first: "1" }) });
  made.data.first = "ü";
  await core.replaceNamespacedConfigMap({ ...key, body: made });
  await generic.patch(configMap({ merged: "2" }));
  await core.patchNamespacedConfigMap({ ...key, body: [{ op: "add", path: "/data/patched", value: "3" }] });
  const apply = k8s.PatchStrategy.ServerSideApply;
  await generic.patch(configMap({ applied: "4" }), undefined, undefined, name, false, apply);
  const { items } = await core.listNamespacedConfigMap({ namespace, labelSelector: `owner=${name}` });
  assert.deepEqual(items.map((each) => each.data), [{ first: "ü", merged: "2", patched: "3", applied: "4" }]);
  await core.deleteNamespacedConfigMap(key);
  await assert.rejects(core.readNamespacedConfigMap(key), { code: 404 });
  for (const replicas of [1, 0]) {
    await apps.replaceNamespacedDeploymentScale({ ...key, body: { metadata: key, spec: { replicas } } });
    assert.equal((await apps.readNamespacedDeployment(key)).spec.replicas, replicas);
  }
}

async function streams() {
  const [log, out, err, request, page] = Array.from({ length: 5 }, () => new PassThrough());
  await new k8s.Log(config).log(namespace, "web", "main", log);
  assert.equal(await text(log), "serving\n");

  const command = ["sh", "-c", "cat; echo err >&2; exit 3"];
  const { promise: status, resolve } = Promise.withResolvers();
  const input = Readable.from(["in"]);
  await new k8s.Exec(config).exec(namespace, "web", "main", command, out, err, input, false, resolve);
  assert.deepEqual((await status).details.causes, [{ reason: "ExitCode", message: "3" }]);
  assert.deepEqual([await text(out), await text(err)], ["in", "err\n"]);

  const socket = await new k8s.PortForward(config).portForward(namespace, "web", [8080], page, null, request);
  request.write("GET / HTTP/1.0\r\n\r\n");
  await once(socket, "close");
  assert.match(await text(page.end()), /^HTTP.*page\n$/s);
}

async function large() {
  const expected = Array.from({ length: 2000 }, (_, index) => `${String(index + 1).padStart(999, "0")}\n`).join("");
  const [log, out, request, page] = Array.from({ length: 4 }, () => new PassThrough());
  await new k8s.Log(config).log(namespace, "loud", "main", log);
  assert.ok((await text(log)) === expected);
  await new k8s.Exec(config).exec(namespace, "loud", "main", ["cat", "/www/index.html"], out, null, null, false);
  assert.ok((await text(out)) === expected);
  const socket = await new k8s.PortForward(config).portForward(namespace, "loud", [8080], page, null, request);
  request.write("GET / HTTP/1.0\r\n\r\n");
  await once(socket, "close");
  assert.ok((await text(page.end())).endsWith(expected));
}

async function watch(left) {
  while (left > 0) {
    const { promise: ended, resolve } = Promise.withResolvers();
    const query = { labelSelector: "watched=yes", ...(resourceVersion && { resourceVersion }) };
    const onEvent = (type, { metadata }) => {
      if (left === 0) return;
      console.log(type, metadata.name);
      resourceVersion = metadata.resourceVersion;
      if (--left === 0) resolve();
    };
    const path = `/api/v1/namespaces/${namespace}/configmaps`;
    const running = await new k8s.Watch(config).watch(path, query, onEvent, resolve);
    const error = await ended;
    running.abort();
    if (error) {
      console.error("the watch broke:", error.message);
      await sleep(100);
    }
  }
}

async function main() {
  for await (const line of createInterface({ input: process.stdin })) {
    const [command, count] = line.split(" ");
    await { objects, streams, large, watch }[command](Number(count));
    console.log("done");
  }
}

main();
