// What a user can do to a repository. Each dialog says what that means for the stacks.

import { button, notice, text } from "../components/basics.js";
import { confirmAction, toast } from "../components/overlays.js";
import { h } from "../core/dom.js";
import { capitalizedMessage } from "../core/format.js";
import { href, navigate } from "../core/router.js";
import { mayTest, mayWrite, syncAction } from "./api.js";
import { Credentials } from "./credentials.js";
import { Form, failureNotice } from "./fields.js";

export const isPaused = ({ spec }) => Boolean(spec.paused || spec.awaitsVolumes);
const mayRun = (sync) => !sync.spec.planOnly && !isPaused(sync) && mayWrite("update", sync);
const paragraph = (...content) => h("p", null, content);

/** The buttons that apply to the sync, and that the user may use. */
export function actionButtons(sync) {
  const { name } = sync.metadata;
  const mayChange = !sync.spec.planOnly && mayWrite("update", sync);
  const offer = (label, icon, onclick) => button(label, { key: label, icon, onclick });
  return [
    mayRun(sync) && offer("Run now", "restart", () => act("Run", name, `Fetching ${name}`)),
    mayChange && isPaused(sync) && offer("Resume", "play", () => askResume(sync)),
    mayChange &&
      !isPaused(sync) &&
      offer("Pause", "pause", () => act("Pause", name, `Paused ${name}. Its stacks keep running.`)),
    mayChange && mayTest() && offer("Replace credentials", "lock", () => askCredentials(sync)),
    mayWrite("delete", sync) && offer("Remove", "trash", () => askRemoval(sync)),
  ];
}

async function act(action, name, done) {
  try {
    await syncAction(action, { name });
    toast(done);
  } catch (error) {
    toast(capitalizedMessage(error.message), "error");
  }
}

/** Ask, and then send the action. */
function ask(title, label, body, action, spec, done) {
  async function send() {
    await syncAction(action, spec);
    return done;
  }
  confirmAction({ title, label, body: () => body, action: send });
}

function askResume({ metadata: { name }, spec }) {
  const body = [
    paragraph("The latest commit is deployed at once. The services that it changes restart."),
    spec.awaitsVolumes &&
      notice(
        "warning",
        "The restored cluster does not have all its volumes back yet. Stacks would start without them.",
      ),
  ];
  ask(`Resume ${name}?`, "Resume", body, "Resume", { name }, `Resumed ${name}`);
}

/** As `sync now --redeploy`. */
export function redeployButton(sync, { path, state }) {
  if (!mayRun(sync) || !["Synced", "Failed", "Differs"].includes(state)) return null;
  const { name } = sync.metadata;
  const body = paragraph(
    "The folder is deployed as it is in Git, even if that undoes a rollback or somebody's change. Services that differ from it restart.",
  );
  const onclick = () =>
    ask(`Deploy ${path} again?`, "Deploy", body, "Run", { name, redeploy: [path] }, `Deploying ${path}`);
  return button("Deploy again", { kind: "quiet", "aria-label": `Deploy again: ${path}`, onclick });
}

/** As `sync now --confirm-prune`, for the commit whose leftovers the dialog lists. */
export function resumePruningButton(sync) {
  if (!mayRun(sync)) return null;
  const { name } = sync.metadata;
  const { commit, folders = [] } = sync.status;
  const leftovers = folders.flatMap(({ path, orphans = [], orphanServices = [] }) => [
    ...orphans.map((each) => `${each.kind} ${each.name} from ${path}`),
    ...orphanServices.map((each) => `Service ${each} from ${path}`),
  ]);
  const body = [
    paragraph("Everything that the repository no longer has is deleted. Named volumes and namespaces stay."),
    h(
      "ul",
      { class: "git-changes" },
      leftovers.map((each) => h("li", null, text(each))),
    ),
  ];
  const spec = { name, commit, confirmPrune: true };
  const onclick = () => ask(`Resume pruning for ${name}?`, "Resume pruning", body, "Run", spec, "Resumed pruning");
  return button("Resume pruning", { onclick });
}

function askCredentials({ metadata: { name }, spec: { url } }) {
  const form = new Form();
  const credentials = new Credentials(form, () => syncAction("ScanHostKeys", { name }));
  let [isTesting, isShownAtField] = [false, false];
  async function action(signal) {
    isTesting = true;
    form.problems.clear();
    try {
      await syncAction("ReplaceKeys", { name, keys: credentials.keys(url) }, signal);
    } catch (error) {
      if (signal.aborted)
        throw new Error("The test was stopped. Unless it had already passed, the old credentials stay.");
      isShownAtField = form.blame(error);
      throw error;
    } finally {
      isTesting = false;
    }
    return `Replaced the credentials of ${name}`;
  }
  confirmAction({
    title: `Replace the credentials of ${name}`,
    label: "Test and save",
    body: () => [
      paragraph(
        "The stored credentials are never shown. An empty field keeps its value, and new ones are saved only if they work.",
      ),
      credentials.view(url),
      isTesting && notice("busy", "A server is reading the repository with the new credentials."),
    ],
    action,
    showsProgress: true,
    isReady: () => Object.keys(credentials.keys(url)).length > 0,
    failure: (error) => !isShownAtField && failureNotice("The new credentials could not be saved.", error),
  });
}

function askRemoval({ metadata: { name }, spec }, afterwards = () => {}) {
  const hasOwnAccount = spec.serviceAccount.endsWith(`:sync-${name}`);
  const body = () => [
    spec.planOnly
      ? paragraph("It has deployed nothing, so no stack is affected.")
      : paragraph(
          "Its stacks keep running with their data, but new commits are no longer deployed. You can remove each stack on its own page.",
        ),
    paragraph(
      "The stored credentials are deleted. The service account ",
      h("code", null, text(spec.serviceAccount)),
      hasOwnAccount ? " is deleted too, if it was created for this repository and no other one uses it." : " stays.",
    ),
  ];
  async function action() {
    await syncAction("Remove", { name });
    afterwards();
    return `Removed the repository ${name}`;
  }
  confirmAction({ title: `Remove the repository ${name}?`, label: "Remove", danger: true, body, action });
}

/** For the page of the object. Deleting only the Sync would leave its keys and its account behind. */
export function removeSync(target) {
  if (!target.is("Sync") || !mayWrite("delete", target.object)) return null;
  const run = () => askRemoval(target.object, () => navigate(href("/stacks")));
  return { label: "Remove", icon: "trash", isDangerous: true, run };
}
