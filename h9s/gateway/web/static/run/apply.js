// Applies manifests that are typed, pasted, chosen as files or dropped.

import { button, card, emptyState, notice, status, text } from "../components/basics.js";
import { toast } from "../components/overlays.js";
import { h } from "../core/dom.js";
import { draft } from "../core/drafts.js";
import { count } from "../core/format.js";
import { route, setParams } from "../core/router.js";
import { isMainFile, newStackDraft } from "../stacks/draft.js";
import { Editor } from "./editor.js";
import { readManifests } from "./files.js";
import { checkStatus, failure, report, submitButton } from "./report.js";
import { Submission } from "./submission.js";

const editor = () => draft("yaml", () => ({ text: "", before: "", replaced: "" }));

/** Put a text into the editor. Until the next keystroke, the one before can be brought back. */
export function replaceText(replacement) {
  const { text: before } = editor();
  Object.assign(editor(), { text: replacement, replaced: before === replacement ? "" : before });
}

/** Whether a text is meant as a Compose file. This follows `is_compose_file` of the gateway. */
function isComposeFile(written) {
  const keys = topKeys(written.replace(/^\ufeff/, ""));
  return (
    ["services", "include"].some((key) => keys.includes(key)) &&
    !["kind", "apiVersion"].some((key) => keys.includes(key))
  );
}

function topKeys(written) {
  if (!written.trimStart().startsWith("{"))
    return [...written.matchAll(/^["']?(\w+)["']?[ \t]*:/gm)].map(([, key]) => key);
  try {
    return Object.keys(JSON.parse(written));
  } catch {
    return [];
  }
}

/** A Compose file goes on in the editor of a new stack, which asks for its name. */
function editAsStack(written) {
  newStackDraft().setText(0, written);
  setParams({ mode: "compose" });
}

export function Apply(_, signal) {
  const submission = new Submission(signal);
  let [applied, fileError, isDragging, chooser] = [null, null, false, null];
  const namespace = () => route.params.namespace || "default";

  function onchange(typed) {
    const isStack = isComposeFile(typed);
    if (isStack) editAsStack(typed);
    Object.assign(editor(), { text: isStack ? "" : typed, replaced: "" });
    [applied, fileError] = [null, null];
  }

  async function open(files) {
    try {
      if (files.some(isMainFile)) {
        await newStackDraft().add(files);
        return setParams({ mode: "compose" });
      }
      const written = files.length ? await readManifests(files) : "";
      if (isComposeFile(written)) editAsStack(written);
      else if (written) replaceText(written);
      [applied, fileError] = [null, null];
    } catch (error) {
      fileError = error;
    }
  }

  async function onsubmit(options) {
    const [written, place] = [editor().text, namespace()];
    const result = await submission.submit(options);
    if (!result) return;
    editor().before = written;
    if (written === editor().text) applied = { result, namespace: place };
    toast(`Applied ${count(result.objects.length, "object")}`);
  }

  const hasFiles = (event) => event.dataTransfer.types.includes("Files");
  const dropTarget = {
    ondragover(event) {
      isDragging = hasFiles(event);
      if (isDragging) event.preventDefault();
    },
    ondragleave: () => (isDragging = false),
    ondrop(event) {
      isDragging = false;
      if (!hasFiles(event)) return;
      event.preventDefault();
      return open([...event.dataTransfer.files]);
    },
  };

  function fileButton() {
    const onchoose = ({ target }) => open([...target.files]).finally(() => (target.value = ""));
    const input = { type: "file", multiple: true, hidden: true, onchange: onchoose, ref: (made) => (chooser = made) };
    return [button("Open files", { onclick: () => chooser.click() }), h("input", input)];
  }

  function outcome() {
    if (applied) return report(applied.result, { isDone: true });
    if (submission.result) return report(submission.result, { isStale: submission.isChecking });
    const detail = "The cluster checks each object as you type, and tells what would change. All are applied, or none.";
    return emptyState({ icon: "ok", title: "Nothing is checked yet", detail });
  }

  return () => {
    const { text: typed, replaced } = editor();
    if (applied?.namespace !== namespace()) applied = null;
    submission.follow(typed.trim() && !applied ? { text: typed, namespace: namespace() } : null);
    const undo = h("button", { type: "button", class: "link", onclick: () => onchange(replaced) }, "Bring it back");
    const placeholder = "Type or paste manifests or a Compose file,\nor drop files here. At most 1 MiB.";
    return h(
      "div",
      { class: "stack", ...dropTarget },
      fileError && notice("error", text(fileError.message)),
      replaced.trim() && notice("info", "Your earlier text was replaced. ", undo),
      h(
        "div",
        { class: ["run-split", isDragging && "dragging"] },
        card(
          { title: "Manifests", flush: true, aside: fileButton() },
          h(Editor, { text: typed, problems: submission.result?.problems, placeholder, onchange, onsubmit }),
        ),
        card(
          {
            title: "Check",
            flush: true,
            aside: applied ? status({ level: "ok", label: "Applied" }) : checkStatus(submission),
          },
          outcome(),
          h(
            "div",
            { class: "run-footer" },
            failure(submission),
            h("p", { class: "muted small" }, "Default namespace: ", h("span", { class: "strong" }, text(namespace()))),
            submitButton(submission, "Apply", onsubmit),
          ),
        ),
      ),
    );
  };
}
