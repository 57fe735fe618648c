// The editor of a stack: its name, its files, a field for each variable, and its options. The gateway checks the
// draft as it is typed. A deploy is confirmed in a dialog with its diff and its plan.

import { button, card, emptyState, iconButton, notice, text } from "../components/basics.js";
import { selectField, textField } from "../components/fields.js";
import { perArguments } from "../core/async.js";
import { draw, h } from "../core/dom.js";
import { bytes } from "../core/format.js";
import { refusesStackField } from "../backups/previous-release.js";
import { route } from "../core/router.js";
import { checkbox } from "../nodes/plan.js";
import { Editor, goToLine } from "../run/editor.js";
import { checkStatus, failure, report } from "../run/report.js";
import { Submission } from "../run/submission.js";
import { stackHref } from "./api.js";
import { confirmDeploy } from "./changes.js";
import { ENV_FILE } from "./draft.js";

const ROUTINGS = [
  ["", "Automatic"],
  ["proxy", "By the Traefik that runs"],
  ["ingress", "By Ingresses"],
];
const NAME_LINE = /^["']?name["']?[ \t]*:[ \t]*["']?([\w.-]+)/m;

/** A button that opens the browser's choice of files. `props` go to the input. */
function chooser(label, props, onchoose) {
  const onchange = ({ target }) => onchoose([...target.files]).finally(() => (target.value = ""));
  return h(
    "span",
    null,
    button(label, { onclick: ({ currentTarget }) => currentTarget.nextSibling.click() }),
    h("input", { type: "file", hidden: true, "aria-label": label, onchange, ...props }),
  );
}

/** The buttons that choose one of a stack's files. */
export function fileList(files, chosen, onchoose) {
  const item = ({ path }, index) =>
    h("button", { type: "button", "aria-pressed": index === chosen, onclick: () => onchoose(index) }, text(path));
  return h("div", { class: "stacks-files", role: "group", "aria-label": "Files" }, files.map(item));
}

/** What stands in the place of a file that has no text. */
export const noText = ({ size, data }) =>
  emptyState({
    icon: "configuration",
    title: data === undefined ? "This file is not shown" : "This file is not text",
    detail: `It has ${bytes(size)}.`,
  });

/**
 * Props: the `variables` that the files use, `isLoading` while more may come, the `typed` values, and `onenv(files)`
 * for a chosen `.env`.
 */
function Variables() {
  let isRevealed = false;

  function field({ name, value: known, encrypted, lacking }, typed) {
    const value = typed.has(name) ? typed.get(name) : known;
    const isSet = typeof value === "string" || (encrypted && !typed.has(name));
    const hasLines = Boolean(value?.includes("\n"));
    let placeholder = lacking ? "No value" : "Has a default";
    if (isSet) placeholder = encrypted && !typed.has(name) ? "Encrypted" : "Empty";
    const id = `variable-${name}`;
    const input = h(hasLines && isRevealed ? "textarea" : "input", {
      id,
      type: isRevealed ? "text" : "password",
      autocomplete: "new-password",
      spellcheck: "false",
      // An input would drop the line breaks.
      readonly: hasLines && !isRevealed,
      placeholder,
      value,
      oninput: (event) => typed.set(name, event.target.value),
    });
    const setEmpty = h(
      "button",
      { type: "button", class: "link", onclick: () => typed.set(name, "") },
      "Use an empty value",
    );
    return h(
      "div",
      { key: name, class: "stacks-variable" },
      h("label", { for: id, class: "mono" }, text(name)),
      input,
      iconButton("close", `Unset ${name}`, { disabled: !isSet, onclick: () => typed.set(name, null) }),
      lacking && !isSet && h("p", { class: "run-note warning" }, h("span", null, "It has no default. ", setEmpty)),
    );
  }

  return ({ variables, isLoading, typed, onenv }) =>
    card(
      {
        title: "Variables",
        flush: true,
        aside: h(
          "div",
          { class: "row" },
          chooser("Load .env", {}, onenv),
          variables.length > 0 &&
            button(isRevealed ? "Hide values" : "Show values", { onclick: () => (isRevealed = !isRevealed) }),
        ),
      },
      h(
        "div",
        { class: "stacks-fields" },
        variables.map((each) => field(each, typed)),
        isLoading && h("p", { class: "muted" }, "Looking for variables in the files…"),
        !isLoading &&
          !variables.length &&
          h("p", { class: "muted" }, "Each ${VARIABLE} in the files gets a field here."),
      ),
    );
}

function optionsCard({ fields, options }, composeFiles = []) {
  const flag = (name) => h("code", null, name);
  return h(
    "details",
    { class: "card stacks-options" },
    h("summary", null, "Options"),
    h(
      "div",
      { class: "stacks-fields" },
      h(
        "div",
        null,
        checkbox(fields, "prune", "Remove services that the files do not have (", flag("--prune"), ")"),
        checkbox(fields, "unmountVolumes", "Let services lose volumes (", flag("--unmount-volumes"), ")"),
        checkbox(fields, "startEmpty", "Start without the data that Docker has (", flag("--start-empty"), ")"),
      ),
      textField("Profiles", fields, "profiles", { hint: "With commas between them." }),
      textField("Compose files", fields, "composeFiles", {
        hint: ["In the order of merging, with commas between them. Now: ", text(composeFiles.join(", ") || "none")],
      }),
      selectField("Routing of Traefik's labels", options, "routing", ROUTINGS),
      textField("Docker socket", options, "dockerSocket", {
        hint: ["As ", flag("--docker-socket")],
        suggestions: ["cluster", "machine"],
      }),
      textField("Shared networks", options, "sharedNetworks", { hint: ["As ", flag("--share-networks")] }),
      textField("Harmless middlewares", options, "harmlessMiddlewares", {
        hint: ["As ", flag("--harmless-middlewares")],
      }),
      textField("Copied files", options, "copiedFiles", {
        hint: ["As ", flag("--copy-files"), ", for files that howbectl has stored"],
      }),
    ),
  );
}

/**
 * Props: the `draft`, `isNew` if the user chooses the name, `hasFocus` at first, `ondeployed({name, namespace})`,
 * and `ondiscard()`.
 */
export function StackEditor({ draft, isNew, hasFocus }, signal) {
  const submission = new Submission(signal);
  let [chosen, fileError, isDragging, isEarlierRelease] = [0, null, false, false];
  /** What the last check has said about the stack. It stays while a check fails. At first, it is what is stored. */
  let known = { variables: draft.storedVariables };
  /** The name and namespace for which the user has agreed to replace an existing stack. */
  let replaced = null;
  /** How many choices of files are still being read. Until then, the draft does not have them. */
  let readings = 0;

  const routeNamespace = () => (isNew && route.params.namespace !== "default" && route.params.namespace) || "";
  const nameInText = () => NAME_LINE.exec(draft.files[0].text ?? "")?.[1] ?? "";
  const specFor = perArguments(signal, () => {
    if (!draft.hasFiles) return null;
    // Without `name:`, such a gateway would take over the stack that has the name of the namespace.
    if (isEarlierRelease)
      return nameInText() ? { text: draft.files[0].text, namespace: routeNamespace() || "default" } : null;
    const spec = draft.spec();
    return { ...spec, namespace: spec.namespace || routeNamespace() };
  });
  const spec = () => specFor(draft.state, routeNamespace(), isEarlierRelease);
  const isReady = () => !readings && Boolean(submission.result) && !submission.isChecking && !submission.hasErrors;

  /** The consent to replace a stack ends with any change that could make the draft mean another one. */
  function endOutdatedConsent() {
    const meaning = JSON.stringify([draft.fields.name, draft.fields.namespace, routeNamespace()]);
    if (isNew && replaced !== meaning) draft.revision = null;
    return meaning;
  }

  async function add(files) {
    readings += 1;
    fileError = await draft.add(files).then(
      () => null,
      (error) => error,
    );
    readings -= 1;
  }

  const addEnv = (files) => add(files.map((file) => new File([file], ENV_FILE)));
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
      return add([...event.dataTransfer.files]);
    },
  };

  function showLine(line, path) {
    chosen = Math.max(
      draft.files.findIndex((each) => each.path === path),
      0,
    );
    draw();
    if (draft.files[chosen].text !== undefined) goToLine(line);
  }

  function nameCard() {
    const { name, namespace, exists, lastRevision } = known;
    function onchange({ target }) {
      // The name is fixed now, so that a later change of `name:` in the file cannot hit another stack.
      if (target.checked) Object.assign(draft.fields, { name, namespace });
      replaced = target.checked ? endOutdatedConsent() : null;
      draft.revision = target.checked ? lastRevision : null;
    }
    const box = { type: "checkbox", checked: draft.revision !== null, disabled: submission.isChecking, onchange };
    return card(
      {},
      h(
        "div",
        { class: "stack" },
        h(
          "div",
          { class: "run-pair" },
          textField("Stack name", draft.fields, "name", { placeholder: name || "Such as shop" }),
          textField("Namespace", draft.fields, "namespace", {
            placeholder: namespace || routeNamespace() || "As the stack",
          }),
        ),
        exists &&
          notice(
            "warning",
            h(
              "p",
              null,
              "Stack ",
              h("a", { href: stackHref({ name, namespace }, "files") }, text(name)),
              " exists already.",
            ),
            h("label", { class: "maintenance-choice" }, h("input", box), "Replace it, and use its volumes"),
          ),
      ),
    );
  }

  function fileBar(file) {
    const oninput = (event) => draft.replace(chosen, { ...file, path: event.target.value });
    const path = { type: "text", value: file.path, spellcheck: "false", readonly: draft.isStored(file), oninput };
    function remove() {
      draft.replace(chosen, null);
      chosen = 0;
    }
    return h(
      "div",
      { class: "stacks-file" },
      h("label", null, "Path", h("input", path)),
      button("Remove file", { icon: "trash", onclick: remove }),
    );
  }

  function filesCard(onsubmit) {
    const file = draft.files[chosen];
    const problems = submission.result?.problems.filter((each) => (each.file ?? draft.files[0].path) === file.path);
    const aside = h(
      "div",
      { class: "row" },
      chooser("Add files", { multiple: true }, add),
      chooser("Add a folder", { webkitdirectory: true }, add),
    );
    const editor = () =>
      h(Editor, {
        key: chosen,
        text: file.text.replace(/\r\n?/g, "\n"),
        problems,
        hasFocus: hasFocus && draft.files.length === 1,
        startsAtEnd: true,
        placeholder: chosen ? "" : "Type or paste a Compose file,\nor drop it here with its other files.",
        onchange: (typed) => draft.setText(chosen, typed),
        onsubmit,
      });
    return card(
      { title: "Files", flush: true, aside: !isEarlierRelease && aside },
      fileList(draft.files, chosen, (index) => (chosen = index)),
      chosen > 0 && fileBar(file),
      file.text === undefined ? noText(file) : editor(),
    );
  }

  function checkCard(onsubmit, ondiscard) {
    const { result, isChecking } = submission;
    const changing = result?.objects.filter((each) => each.verb !== "unchanged");
    const detail = "The cluster checks the files as you type. You see the diff and the plan before anything changes.";
    const isQuiet = result && !changing.length && !result.problems.length;
    return card(
      { title: "Check", flush: true, aside: checkStatus(submission) },
      isQuiet && h("p", { class: "muted stacks-fields" }, "No object would change."),
      result
        ? report({ ...result, objects: changing }, { isStale: isChecking, onshow: showLine })
        : emptyState({ icon: "ok", title: "Nothing is checked yet", detail }),
      h(
        "div",
        { class: "run-footer" },
        failure(submission),
        draft.isChanged && button("Discard changes", { onclick: ondiscard }),
        button("Review and deploy", {
          kind: "primary",
          "aria-disabled": !isReady(),
          title: "Ctrl+Enter",
          onclick: onsubmit,
        }),
      ),
    );
  }

  return ({ ondeployed, ondiscard }) => {
    isEarlierRelease ||= isNew && Boolean(refusesStackField(submission.error));
    endOutdatedConsent();
    submission.follow(spec());
    if (submission.result?.stack?.variables) known = submission.result.stack;
    const isFirstCheck = submission.isChecking && !submission.result;
    const onsubmit = () => isReady() && confirmDeploy(isEarlierRelease ? nameInText() : known.name, spec(), ondeployed);
    return h(
      "div",
      { class: "stack", ...dropTarget },
      fileError && notice("error", text(fileError.message)),
      isEarlierRelease &&
        notice(
          "warning",
          "This gateway runs an earlier release. It takes only one file, which needs a line such as name: shop.",
        ),
      h(
        "div",
        { class: ["run-split stacks-editor", isDragging && "dragging"] },
        filesCard(onsubmit),
        h(
          "div",
          { class: "stack" },
          isNew && !isEarlierRelease && nameCard(),
          !isEarlierRelease &&
            h(Variables, {
              variables: known.variables,
              isLoading: isFirstCheck,
              typed: draft.variables,
              onenv: addEnv,
            }),
          !isEarlierRelease && optionsCard(draft, known.composeFiles),
        ),
        checkCard(onsubmit, ondiscard),
      ),
    );
  };
}
