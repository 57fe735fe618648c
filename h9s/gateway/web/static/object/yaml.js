// The whole object as YAML: to read, copy, download and edit.

import { may, mayOn } from "../cluster/permissions.js";
import { apiPath } from "../cluster/resources.js";
import { cluster } from "../cluster/state.js";
import { button, card, emptyState, errorState, iconButton, loadingState, notice, text } from "../components/basics.js";
import { toast } from "../components/overlays.js";
import { fieldSelector, request } from "../core/api.js";
import { sleep } from "../core/async.js";
import { h, redraw } from "../core/dom.js";
import { saveFile } from "../core/download.js";
import { drafts } from "../core/drafts.js";
import { capitalized, integer } from "../core/format.js";
import { without } from "../core/objects.js";
import { toYaml } from "../core/yaml.js";
import { CodeView } from "../run/code.js";
import { Editor } from "../run/editor.js";
import { checkStatus, failure, report, submitButton } from "../run/report.js";
import { Submission } from "../run/submission.js";
import { exactlyAt } from "./locate.js";

const PAUSE_MS = 150;
const RETRY_MS = 3000;
// It is no base64, so a text that has it cannot be applied by mistake.
const HIDDEN = "(hidden)";
const isSecret = ({ apiVersion, kind }) => apiVersion === "v1" && kind === "Secret";

export default function Yaml(_, signal) {
  let loaded = { version: null, object: null, error: null, isLoading: false };
  let shown = { object: null, isHidden: false, yaml: "" };
  let [revealed, wasEdited] = [null, false];

  /** Load the object again if it has changed: the stream leaves parts out. One request runs at a time. */
  async function follow(object, resource, byList) {
    const version = cluster.isPast ? `at ${cluster.revision}` : object.metadata.resourceVersion;
    if (loaded.isLoading || loaded.version === version) return;
    loaded.isLoading = true;
    try {
      loaded = { version, object: await load(object, resource, byList, signal), error: null, isLoading: true };
    } catch (error) {
      loaded = { ...loaded, error, version: error.isRefusal ? version : null };
    }
    redraw();
    await sleep(loaded.error ? RETRY_MS : PAUSE_MS, signal);
    loaded.isLoading = false;
    redraw();
  }

  function reading(object, resource) {
    const { uid } = object.metadata;
    const isHidden = isSecret(object) && revealed !== uid;
    if (shown.object !== object || shown.isHidden !== isHidden) {
      shown = { object, isHidden, yaml: toYaml(isHidden ? withoutValues(object) : object) };
    }
    const edit = () => {
      drafts().set(uid, beginEdit(object));
      wasEdited = true;
    };
    const mayEdit = !cluster.isPast && mayOn("patch", resource, object) && mayOn("get", resource, object);
    const aside = h(
      "div",
      { class: "row" },
      iconButton("copy", "Copy", { onclick: () => copy(shown.yaml, isHidden) }),
      iconButton("download", "Download", { onclick: () => download(shown.yaml, object, isHidden) }),
      isSecret(object) &&
        button(isHidden ? "Show values" : "Hide values", { onclick: () => (revealed = isHidden ? uid : null) }),
      mayEdit && !isHidden && button("Edit", { icon: "edit", onclick: edit, ref: (made) => wasEdited && made.focus() }),
    );
    const title = cluster.isPast ? `YAML at revision ${integer(cluster.revision)}` : "YAML";
    return h(
      "div",
      { class: "stack run-object" },
      loaded.error && notice("warning", "This may be out of date. ", text(capitalized(loaded.error.message))),
      card({ title, flush: true, aside }, h(CodeView, { text: shown.yaml })),
    );
  }

  return ({ object, resource }) => {
    const { uid, namespace } = object.metadata;
    if (!cluster.isPast && drafts().has(uid)) return h(Edit, { key: uid, uid });
    const byList = cluster.isPast || may("list", resource, { namespace });
    if (byList !== undefined) follow(object, resource, byList);
    const isOfThisTime = !loaded.version || loaded.version.startsWith("at ") === cluster.isPast;
    if (loaded.object?.metadata.uid === uid && isOfThisTime) return reading(loaded.object, resource);
    if (loaded.error) return errorState(loaded.error);
    return loaded.version && !loaded.object ? emptyState({ title: "It does not exist any more" }) : loadingState();
  };
}

function Edit({ uid }, signal) {
  const submission = new Submission(signal);
  const edit = drafts().get(uid);

  async function onsubmit(options) {
    const result = await submission.submit(options);
    if (!result) return;
    const [{ verb, kind, name }] = result.objects;
    drafts().delete(uid);
    toast(verb === "unchanged" ? "Nothing has changed" : `Saved ${kind} ${name}`);
  }

  return () => {
    submission.follow(edit.text === edit.before ? null : { mode: "Edit", text: edit.text, ...edit.base });
    const { result, isChecking } = submission;
    const detail = "Only what you change is written. What others change meanwhile stays.";
    const onchange = (typed) => (edit.text = typed);
    return h(
      "div",
      { class: "run-split" },
      card(
        { title: "YAML", flush: true },
        h(Editor, { text: edit.text, problems: result?.problems, hasFocus: true, onchange, onsubmit }),
      ),
      card(
        { title: "Check", flush: true, aside: checkStatus(submission) },
        result
          ? report(result, { isStale: isChecking })
          : emptyState({ icon: "edit", title: "No changes yet", detail }),
        h(
          "div",
          { class: "run-footer" },
          failure(submission),
          button("Discard", { onclick: () => drafts().delete(uid) }),
          submitButton(submission, "Save", onsubmit),
        ),
      ),
    );
  };
}

/** Null if it is gone. Only a list can be read at a revision, and it does not fail for a missing object. */
async function load({ metadata: { namespace, name } }, resource, byList, signal) {
  const past = cluster.isPast && exactlyAt(cluster.revision);
  const query = byList ? { fieldSelector: fieldSelector({ "metadata.name": name }), ...past } : {};
  const read = async (response) => JSON.parse(await response.text(), exactly);
  const answer = await request(apiPath(resource, namespace, byList ? null : name), { query, signal, read });
  const object = byList ? answer.items[0] : answer;
  if (!object) return null;
  const { apiVersion, kind } = resource;
  const metadata = { ...object.metadata, managedFields: undefined };
  return { apiVersion, kind, metadata, ...without(object, "metadata") };
}

/** A reviver that keeps all digits of large integers, in browsers that tell them. */
const exactly = (_, value, { source = "" } = {}) => (/^-?\d{16,}$/.test(source) ? BigInt(source) : value);

function withoutValues(secret) {
  const hidden = (map) => map && Object.fromEntries(Object.keys(map).map((name) => [name, HIDDEN]));
  // Tools that apply keep a copy of the whole Secret in an annotation.
  return {
    ...secret,
    metadata: { ...secret.metadata, annotations: hidden(secret.metadata.annotations) },
    data: hidden(secret.data),
  };
}

/** The editor has only what a person can change. The uid keeps the edit from a later object of the same name. */
function beginEdit(object) {
  const { uid, namespace } = object.metadata;
  const metadata = without(object.metadata, "uid", "resourceVersion", "generation", "creationTimestamp");
  const editable = { ...without(object, "status"), metadata };
  const before = toYaml(editable);
  return {
    before,
    text: before,
    base: { namespace, original: toYaml({ ...editable, metadata: { ...metadata, uid } }) },
  };
}

async function copy(yaml, isHidden) {
  try {
    await navigator.clipboard.writeText(yaml);
    toast(isHidden ? "Copied, without the values" : "Copied");
  } catch {
    toast("The browser does not allow copying. Select the text, or download it.", "error");
  }
}

function download(yaml, { kind, metadata }, isHidden) {
  saveFile(new Blob([yaml], { type: "application/yaml" }), `${kind.toLowerCase()}-${metadata.name}.yaml`);
  if (isHidden) toast("Downloaded, without the values");
}
