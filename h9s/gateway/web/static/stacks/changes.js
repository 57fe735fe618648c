// The dialogs that change a stack as a whole: a deploy from the editor, a host name, a rollback and a redeploy.

import { may } from "../cluster/permissions.js";
import { RESOURCES } from "../cluster/resources.js";
import { cluster } from "../cluster/state.js";
import { notice, status, text, withCode } from "../components/basics.js";
import { nameConfirmation, selectField, textField } from "../components/fields.js";
import { toast } from "../components/overlays.js";
import { perArguments, query, sleep } from "../core/async.js";
import { h } from "../core/dom.js";
import { capitalizedMessage } from "../core/format.js";
import { checkbox } from "../nodes/plan.js";
import { act, submit } from "./api.js";
import { dataRollbackView, followRestore } from "./checkpoints.js";
import { Preview, asSentence } from "./preview.js";
import { confirmUpdate } from "./progress.js";

/** A plan is much work for the cluster, so it waits until the user has stopped typing. */
const TYPING_PAUSE_MS = 700;

/** Whether the user may read the stack's files, which are in Secrets. It is undefined until that is known. */
export const mayReadFiles = ({ metadata: { namespace } }) => may("get", RESOURCES.get("Secret"), { namespace });

/** Whether to offer a deploy from the stored files. It is undefined until that is known. */
export const mayDeploy = (stack) =>
  !cluster.isPast &&
  mayReadFiles(stack) &&
  may("patch", RESOURCES.get("Deployment"), { namespace: stack.metadata.namespace });

/** Whether only commits change the stack's files. */
export const isFromGit = ({ status: { git } }) => Boolean(git) && git.state !== "Orphaned";

/**
 * Show the dry run of a change, and make the change when the user agrees.
 * @param {object} options
 * @param {string} options.title
 * @param {string} options.label
 * @param {(outcome: Fields | null) => Child} options.intro It gets the result of the dry run, or `{errors}`.
 * @param {() => unknown} [options.input] What the user has chosen in the dialog, or null while that is incomplete.
 * @param {number} [options.pause] For how long the input must stay the same before its dry run, in ms.
 * @param {() => boolean} [options.isConfirmed] Whether the user has given what else the change needs.
 * @param {(options: import("./api.js").WriteOptions, planned?: Fields) => Promise<Fields>} options.run The real run
 *   also gets the result of the dry run.
 * @param {(outcome: Fields, progress: import("./progress.js").Progress) => string | Promise<string>} options.ondone
 *   It returns the text of the toast.
 */
function confirmChange({ title, label, intro, input = () => true, pause = 0, isConfirmed = () => true, run, ondone }) {
  let dryRunOf = null;
  const current = () => (dryRunOf && input() !== null ? dryRunOf(input()) : null);
  const errorsOf = (dryRun) => (dryRun?.error ? [dryRun.error.message] : (dryRun?.value?.errors ?? []));

  async function load(signal) {
    await sleep(pause, signal);
    signal.throwIfAborted();
    return run({ dryRun: true, signal });
  }

  function outcome(dryRun) {
    if (dryRun.isLoading) return h("p", { role: "status" }, status({ level: "busy", label: "Making a plan" }));
    const errors = errorsOf(dryRun);
    return errors.length ? errors.map((each) => notice("error", asSentence(each))) : h(Preview, dryRun.value);
  }

  function Body(_, signal) {
    dryRunOf = perArguments(signal, (stop) => query(load, stop));
    return () => {
      const dryRun = current();
      const known = dryRun?.error ? { errors: errorsOf(dryRun) } : dryRun?.value;
      return h(
        "div",
        { class: "stack stacks-dialog" },
        h("div", { class: "stack" }, intro(known)),
        dryRun && outcome(dryRun),
      );
    };
  }

  async function action(progress) {
    const planned = current().value;
    const done = await run({ progress }, planned);
    for (const each of done.warnings) if (!planned.warnings.includes(each)) toast(capitalizedMessage(each), "warning");
    return ondone(done, progress);
  }

  const isReady = () => Boolean(current()?.value) && errorsOf(current()).length === 0 && isConfirmed();
  confirmUpdate({ title, label, body: () => h(Body), isReady, action });
}

/** Create a Submission, and return its status in the shape of a StackAction's. */
async function submitted(spec, options) {
  const stack = spec.stack && { ...spec.stack, plan: true };
  const result = await submit({ ...spec, stack }, options);
  const messages = (severity) =>
    result.problems
      .filter((each) => each.severity === severity)
      .map(({ file, line, message }) => (file ? `${file}${line ? `:${line}` : ""}: ${message}` : message));
  return { ...result.stack, objects: result.objects, errors: messages("Error"), warnings: messages("Warning") };
}

/** @type {(name: string, outcome: Fields) => string} */
function deployedText(name, { revision, newRevision }) {
  if (!revision) return `Deployed stack ${name}`;
  return newRevision ? `Stack ${name} is at revision ${revision} now` : `Stack ${name} stays at revision ${revision}`;
}

/** Deploy the spec of a Submission. `ondeployed` gets the stack's `name` and `namespace`. */
export function confirmDeploy(name, spec, ondeployed) {
  const choices = { rehearse: false };
  // A gateway of an earlier release refuses the field, so it is sent only if it is chosen.
  const chosen = () => (choices.rehearse ? { ...spec, stack: { ...spec.stack, rehearse: true } } : spec);
  const about = ": start the new revision on copies of the data, and deploy it only if it comes up there";
  confirmChange({
    title: `Deploy stack ${name}?`,
    label: "Deploy",
    intro: () => spec.stack && checkbox(choices, "rehearse", h("strong", null, "Rehearse first"), about),
    run: (options) => submitted(chosen(), options),
    ondone(done) {
      // A gateway of an earlier release does not name the stack.
      ondeployed({ name, namespace: done.namespace ?? done.objects.find((each) => each.namespace).namespace });
      return deployedText(name, done);
    },
  });
}

export function confirmHost(stack) {
  const { name, namespace } = stack.metadata;
  const services = stack.status.services.map((each) => each.name);
  const values = { service: services[0], host: "", port: "" };
  const isPortValid = () => /^\d{0,5}$/.test(values.port.trim());
  const host = () => ({ service: values.service, name: values.host.trim(), port: Number(values.port) });
  const spec = () => ({ namespace, stack: { name, edit: true, ifRevision: stack.status.revision, host: host() } });
  const choices = services.map((each) => [each, each]);
  confirmChange({
    title: "Give a service a host name",
    label: "Deploy",
    intro: () => [
      h(
        "div",
        { class: "stacks-host" },
        selectField("Service", values, "service", choices),
        textField("Host name", values, "host", { hint: "Such as shop.example.com" }),
        textField("Port", values, "port", { hint: "In the container" }),
      ),
      !isPortValid() && notice("error", "The port must be a number."),
      h(
        "p",
        { class: "muted small" },
        withCode(
          "The name is written into the Compose file as `x-h9s-host`, in place of any that the key has. " +
            "Leave the port empty if the file names only one. " +
            "`http://HOST` gives plain HTTP, which needs no certificate.",
        ),
      ),
    ],
    input: () => (values.host.trim() && isPortValid() ? host() : null),
    pause: TYPING_PAUSE_MS,
    run: (options) => submitted(spec(), options),
    ondone: (done) => deployedText(name, done),
  });
}

export function confirmRollback(stack, revision) {
  const { name, namespace } = stack.metadata;
  const choices = { unmountVolumes: false, withData: false };
  const confirmation = nameConfirmation(name);
  const spec = (planned) => ({
    action: "Rollback",
    revision,
    ifRevision: stack.status.revision,
    unmountVolumes: choices.unmountVolumes,
    // The gateway refuses if the data would come from another checkpoint than this dialog has shown.
    ...(choices.withData && { withData: true, ifCheckpoint: planned?.data.checkpoint }),
  });
  const isAboutVolumes = (outcome) => outcome?.errors?.some((each) => each.includes("--unmount-volumes"));
  confirmChange({
    title: `Roll stack ${name} back to revision ${revision}?`,
    label: "Roll back",
    intro: (outcome) => [
      h(
        "p",
        null,
        "The stack gets the files, variables, options and images of that revision. ",
        !choices.withData && "Volumes are kept, and their data does not go back.",
        isFromGit(stack) && [" Sync ", text(stack.status.git.sync), " then leaves it alone until a commit changes it."],
      ),
      stack.status.checkpoints?.length > 0 &&
        checkbox(choices, "withData", h("strong", null, "With data"), ": the volumes go back too, to a checkpoint"),
      outcome?.data && [dataRollbackView(outcome.data), confirmation.field()],
      (choices.unmountVolumes || isAboutVolumes(outcome)) &&
        checkbox(choices, "unmountVolumes", withCode("Let services lose volumes (`--unmount-volumes`)")),
    ],
    input: () => choices,
    isConfirmed: () => !choices.withData || confirmation.matches(),
    run: (options, planned) => act(stack, spec(planned), options),
    async ondone(done, progress) {
      if (!done.restore) return deployedText(name, done);
      return `${deployedText(name, done)}. ${await followRestore(namespace, done.restore.name, progress)}`;
    },
  });
}

export function confirmRedeploy(stack) {
  const { name } = stack.metadata;
  const { revision } = stack.status;
  const about =
    "Its stored files are deployed again, with the same images. This undoes changes by hand, and starts stopped services.";
  confirmChange({
    title: `Deploy revision ${revision} of stack ${name} again?`,
    label: "Redeploy",
    intro: () => h("p", null, about),
    run: (options) => act(stack, { action: "Redeploy", force: true, ifRevision: revision }, options),
    ondone: (done) => deployedText(name, done),
  });
}
