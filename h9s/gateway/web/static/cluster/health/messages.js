// Puts the messages of the scheduler, the howbelet and admission into plain words. Pure.

import { count } from "../../core/format.js";
import { listed } from "./verdict.js";

const KINDS = new Map(
  ["ConfigMap", "Secret", "PersistentVolumeClaim", "PersistentVolume"].map((kind) => [kind.toLowerCase(), kind]),
);

// What the scheduler says about nodes, and the same for one node and for several.
/** @type {[RegExp, string, string][]} */
const REJECTIONS = [
  [/^Insufficient (.+)/, "has too little free $1", "have too little free $1"],
  [/^Too many pods/, "is full of pods", "are full of pods"],
  [/^node\(s\) were unschedulable/, "is cordoned", "are cordoned"],
  [/^node\(s\) were not ready/, "is not ready", "are not ready"],
  [/^node\(s\) had untolerated taint (.+)/, "has the taint $1", "have the taint $1"],
  [/^node\(s\) didn't match nodeSelector (.+)/, "lacks the label $1", "lack the label $1"],
  [/^node\(s\) didn't have free ports.*/, "has its host port in use", "have their host port in use"],
  [/^node\(s\) didn't (.+)/, "does not $1", "do not $1"],
  [/^(?:node\(s\) )?(.+)/, "$1", "$1"],
];

/** "0/3 nodes are available: 3 Insufficient cpu." becomes "all 3 nodes have too little free cpu". */
export function schedulingClause(message = "") {
  const [, total, reasons] = /^0\/(\d+) nodes are available: (.*?)\.?$/s.exec(message) ?? [];
  if (!reasons || !/^\d+ /.test(reasons)) return missingClause(reasons ?? message);
  const clauses = reasons.split(/, (?=\d+ )/).map((each) => {
    const [, number, reason] = /^(\d+) (.*)$/s.exec(each);
    const [pattern, one, many] = REJECTIONS.find(([candidate]) => candidate.test(reason)) ?? REJECTIONS.at(-1);
    const all = ["the only node", "both nodes"][Number(number) - 1] ?? `all ${count(Number(number), "node")}`;
    return `${number === total ? all : count(Number(number), "node")} ${reason.replace(pattern, number === "1" ? one : many)}`;
  });
  return listed(clauses);
}

/** "volume 'a': configmap 'b' not found" becomes "the ConfigMap b does not exist". Other messages stay. */
export function missingClause(message = "") {
  const match =
    /\b(configmap|secret|persistentvolume(?:claim)?) ['"]([^'"]+)['"] (not found|has no key .*|is not bound.*)/i.exec(
      message,
    );
  if (!match) return message;
  return `the ${KINDS.get(match[1].toLowerCase())} “${match[2]}” ${match[3].replace("not found", "does not exist")}`;
}

/** Why an image cannot be pulled, without the chain of calls that a runtime reports. */
export function pullClause(image, { reason, message = "" }) {
  if (reason === "InvalidImageName") return `“${image}” is not a valid image name`;
  if (reason === "ErrImageNeverPull") return `the image ${image} is not on the node, and its pull policy is Never`;
  if (message.includes("process runtime has no images"))
    return `the process runtime has no program for the image ${image}`;
  if (/no such host|dial tcp|did not answer|sent nothing|connection refused|timeout/i.test(message)) {
    return `the registry of the image ${image} cannot be reached`;
  }
  if (/manifest unknown|not found/i.test(message)) return `the image ${image} does not exist in its registry`;
  if (/denied|unauthorized|forbidden/i.test(message))
    return `the image ${image} does not exist, or its registry wants a login`;
  return message.replace(/^back-off after \d+ attempts: /, "") || `the image ${image} cannot be pulled`;
}

/** Why a controller may not create a pod or a Job. */
export function refusalClause(message = "") {
  const match = /resource quota "([^"]+)" would be exceeded.*limited to (.+)/s.exec(message);
  return match ? `the quota “${match[1]}” allows only ${match[2]}` : message.replace(/^Error creating( job)?: /, "");
}

/** What a probe met, without the pod's address. */
export function probeClause(message) {
  const [, port] = /:(\d+)\S*: .*connection refused/i.exec(message) ?? [];
  return port ? `nothing listens on port ${port}` : message.replace(/^\w+ probe failed:? ?|\[Errno \d+\] /g, "").trim();
}
