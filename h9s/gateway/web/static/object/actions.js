// What the user may do to an object: the first actions as buttons, the others in a menu.

import { removeBackup, restore, verify } from "../backups/actions.js";
import { changeTargetCredentials, changeTargetSettings, removeTarget, testTarget } from "../backups/target-actions.js";
import { cluster } from "../cluster/state.js";
import { button } from "../components/basics.js";
import { icon } from "../components/icons.js";
import { toast } from "../components/overlays.js";
import { h, useStyles } from "../core/dom.js";
import { capitalized } from "../core/format.js";
import { removeSync } from "../git/actions.js";
import { grow, makeReplicated, takeSnapshot } from "../storage/actions.js";
import { drain } from "../nodes/drain.js";
import { drill, reboot } from "../nodes/orders.js";
import { deletion } from "./actions/delete.js";
import { rollBack } from "./actions/roll-back.js";
import { cordon, pause, runNow, suspend } from "./actions/switches.js";
import { Target } from "./actions/target.js";
import { changeImage, restart, scale } from "./actions/workloads.js";

await useStyles(new URL("../styles/actions.css", import.meta.url));

// Each takes a Target. If it applies and the user may do it, it returns `{label, icon, run}`.
const ACTIONS = [
  scale,
  restart,
  runNow,
  suspend,
  cordon,
  drain,
  reboot,
  drill,
  changeImage,
  rollBack,
  pause,
  grow,
  makeReplicated,
  takeSnapshot,
  restore,
  verify,
  removeBackup,
  changeTargetSettings,
  changeTargetCredentials,
  testTarget,
  removeTarget,
  removeSync,
  deletion,
];
const MOST_BUTTONS = 3;

export default function Actions() {
  let [target, isOpen, opener] = [null, false, null];

  async function perform(action) {
    // A dialog returns the focus to where it was.
    if (isOpen) opener.focus();
    isOpen = false;
    try {
      const result = await action.run();
      if (typeof result === "string") toast(result);
    } catch (error) {
      toast(capitalized(error.message), "error");
    }
  }

  function onkeydown(event) {
    const step = { ArrowDown: 1, ArrowUp: -1 }[event.key];
    const buttons = [...event.currentTarget.querySelectorAll("button")];
    if (event.key === "Escape") opener.focus();
    else if (step) buttons.at((buttons.indexOf(event.target) + step) % buttons.length).focus();
    else return;
    isOpen = event.key !== "Escape";
    event.preventDefault();
  }

  function menu(actions) {
    const onfocusout = (event) => (isOpen &&= event.currentTarget.contains(event.relatedTarget));
    // Safari gives no focus to a button that is clicked, and the menu would close before the click.
    const onmousedown = (event) => event.preventDefault();
    const toggle = () => {
      isOpen = !isOpen;
      opener.focus();
    };
    const item = (action) => {
      const props = { type: "button", class: action.isDangerous && "error", onclick: () => perform(action) };
      return h("li", { key: action.label }, h("button", props, icon(action.icon), action.label));
    };
    return h(
      "div",
      { key: "more", class: "actions-more", onkeydown, onfocusout, onmousedown },
      button(["More", icon("down")], { "aria-expanded": isOpen, onclick: toggle, ref: (made) => (opener = made) }),
      isOpen && h("ul", null, actions.map(item)),
    );
  }

  return ({ object, resource }) => {
    if (target?.object.metadata.uid === object.metadata.uid) target.object = object;
    else target = new Target(object, resource);
    const isFixed = cluster.isPast || object.metadata.deletionTimestamp;
    const all = isFixed ? [] : ACTIONS.map((make) => ({ key: make.name, ...make(target) }));
    const actions = all.filter((action) => action.run);
    const buttons = actions.length > MOST_BUTTONS ? actions.slice(0, MOST_BUTTONS - 1) : actions;
    return h(
      "div",
      { class: "row", role: "group", "aria-label": "Actions" },
      buttons.map((action) =>
        button(action.label, { key: action.key, icon: action.icon, onclick: () => perform(action) }),
      ),
      actions.length > buttons.length && menu(actions.slice(buttons.length)),
    );
  };
}
