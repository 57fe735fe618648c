// The tab Files of a stack: the editor, or the reason why there is none. Also the editor of a new stack.

import { cluster } from "../cluster/state.js";
import {
  backToNow,
  button,
  card,
  emptyState,
  errorState,
  facts,
  loadingState,
  notice,
  text,
  withCode,
} from "../components/basics.js";
import { perArguments, query } from "../core/async.js";
import { h } from "../core/dom.js";
import { draft as namedDraft, drafts } from "../core/drafts.js";
import { capitalized } from "../core/format.js";
import { navigate } from "../core/router.js";
import { CodeView } from "../run/code.js";
import { readContent, stackHref } from "./api.js";
import { isFromGit, mayDeploy, mayReadFiles } from "./changes.js";
import { NEW_STACK, StackDraft, newStackDraft } from "./draft.js";
import { StackEditor, fileList, noText } from "./editor.js";

const HOW_TO_STORE = "It gets them with its next deploy, by `howbectl stack deploy` or by a sync.";

/** The editor for a draft. It begins anew with each draft, and the draft ends with its deploy. */
function DraftEditor({ draftName }, signal) {
  let [shown, serial] = [null, 0];
  // A draft without changes would only keep old files and passwords in memory.
  signal.addEventListener("abort", () => shown.isChanged || drafts().delete(draftName));
  return ({ draft, isNew, hasFocus }) => {
    if (draft !== shown) [shown, serial] = [draft, serial + 1];
    const ondiscard = () => drafts().delete(draftName);
    function ondeployed(place) {
      ondiscard();
      navigate(stackHref(place));
    }
    return h(StackEditor, { key: serial, draft, ondiscard, isNew, hasFocus, ondeployed });
  };
}

export const newStackEditor = () =>
  h(DraftEditor, { draftName: NEW_STACK, draft: newStackDraft(), isNew: true, hasFocus: true });

function ReadOnlyFiles() {
  let [chosen, isRevealed] = [0, false];
  const value = (each) => (each.encrypted ? "Encrypted" : h("code", null, isRevealed ? text(each.value) : "••••••••"));
  return ({ content: { files, variables } }) => {
    const file = files[chosen] ?? files[0];
    const aside = button(isRevealed ? "Hide values" : "Show values", {
      icon: "lock",
      onclick: () => (isRevealed = !isRevealed),
    });
    return h(
      "div",
      { class: "run-split" },
      card(
        { title: "Files", flush: true },
        fileList(files, files.indexOf(file), (index) => (chosen = index)),
        file.text === undefined ? noText(file) : h(CodeView, { text: file.text }),
      ),
      variables.length > 0 &&
        card({ title: "Variables", aside }, facts(variables.map((each) => [each.name, value(each)]))),
    );
  };
}

function whyReadOnly(stack) {
  if (!isFromGit(stack)) return notice("info", "You may read these files, but your role may not deploy this stack.");
  const { sync, commit } = stack.status.git;
  return notice(
    "info",
    ["Sync ", text(sync), " deploys this stack from Git"],
    commit && [", last from commit ", h("code", null, text(commit))],
    ". Change its files in the repository. You can roll it back in the tab History.",
  );
}

const loadingCard = () => card({ title: "Loading the files" }, loadingState());

function whyHidden() {
  if (cluster.isPast)
    return emptyState({ icon: "history", title: "Files are not shown for the past", action: backToNow() });
  return emptyState({
    icon: "lock",
    title: "You may not see or edit the files",
    detail: "They can contain passwords, so they are stored in Secrets, which your role may not read.",
  });
}

/** Props: the `stack`. */
export default function FilesTab({ stack: { metadata } }, signal) {
  const draftName = `stack ${metadata.namespace}/${metadata.name}`;
  const contentOf = perArguments(signal, (stop, revision) =>
    revision
      ? query((inner) => readContent(metadata, revision, inner), stop)
      : { value: null, error: null, isLoading: false },
  );

  function editor(stack, content, whyNoFiles) {
    const { revision } = stack.status;
    const kept = drafts().get(draftName);
    if (kept && kept.revision !== revision && !kept.isChanged) drafts().delete(draftName);
    const draft = namedDraft(draftName, () => new StackDraft(stack, content));
    const goOn = button(`Put my changes on top of revision ${revision}`, {
      onclick: () => (draft.revision = revision),
    });
    return [
      draft.revision !== revision &&
        notice(
          "warning",
          h("div", { class: "row between" }, "The stack was deployed since you began to edit it.", goOn),
        ),
      !draft.isEdit && whyNoFiles && notice("info", withCode(`${whyNoFiles} You can also paste them here.`)),
      h(DraftEditor, { draftName, draft }),
    ];
  }

  function content(stack) {
    if (cluster.isPast || mayReadFiles(stack) === false) return card({}, whyHidden());
    if (mayDeploy(stack) === undefined) return loadingCard();
    const { value, error, isLoading } = contentOf(stack.status.revision);
    if (isLoading) return loadingCard();
    // The gateway answers 400 if the Secrets of the revision are gone.
    if (error && error.code !== 400) return card({}, errorState(error));
    const lack = error ? `${capitalized(error.message)}.` : "This stack has no stored files yet.";
    const whyNoFiles = !value && `${lack} ${HOW_TO_STORE}`;
    if (mayDeploy(stack) && !isFromGit(stack)) return editor(stack, value, whyNoFiles);
    return [whyReadOnly(stack), value ? h(ReadOnlyFiles, { content: value }) : notice("info", withCode(whyNoFiles))];
  }

  return ({ stack }) => h("div", { class: "stack" }, content(stack));
}
