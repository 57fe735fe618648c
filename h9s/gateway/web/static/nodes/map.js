// The cards of all nodes. Only those near the window are in the document.

import { h, redraw } from "../core/dom.js";
import { details, nodeCard } from "./card.js";
import { cellCount, layOut, move, rowsBetween } from "./layout.js";

// How far beyond the window rows are drawn, in rem.
const MARGIN = 10;
const TIP = { width: 300, height: 280, gap: 8 };

/** A place that stays the same while others come and go: a group's name, and a pod's uid, "more" or "". */
const idOf = (group, cell) => ({
  name: group.name,
  cell,
  uid: cell < 0 ? "" : (group.pods[cell]?.metadata.uid ?? "more"),
});

/**
 * `[group, cell]` of an id. If that has gone, its neighbour.
 * @returns {[number, number]}
 */
function locate(id, groups) {
  const group = groups.findIndex((each) => each.name === id?.name);
  if (group < 0) return [0, -1];
  const cell = groups[group].pods.findIndex((pod) => pod.metadata.uid === id.uid);
  return [group, cell >= 0 ? cell : Math.min(id.cell, cellCount(groups[group]) - 1)];
}

/** Props: `groups`, and `load`, `measure` and `isNamed` as `nodeCard` takes them. The map is one stop of Tab. */
export function NodeMap(_, signal) {
  const rem = parseFloat(getComputedStyle(document.documentElement).fontSize);
  let element = null;
  let shown = null;
  // The link that Tab leads to, and the one whose details show.
  let [current, pointed] = [null, null];
  let hasMoved = false;
  const observer = new ResizeObserver(redraw);
  signal.addEventListener("abort", () => observer.disconnect());
  const nearRows = (layout, { top }) => rowsBetween(layout, -top / rem - MARGIN, (innerHeight - top) / rem + MARGIN);
  // Most frames of a scroll need no other rows.
  function onScroll() {
    if (!element) return;
    if (pointed || String(nearRows(shown.layout, element.getBoundingClientRect())) !== String(shown.near)) redraw();
  }
  addEventListener("scroll", onScroll, { signal, passive: true });
  addEventListener("resize", redraw, { signal });
  function hideDetails({ key }) {
    if (key !== "Escape") return;
    pointed = null;
    redraw();
  }
  addEventListener("keydown", hideDetails, { signal });

  function idAt({ target }) {
    const link = target.closest("[data-cell]");
    return link && { link, ...idOf(shown.groups[link.dataset.group], Number(link.dataset.cell)) };
  }

  const handlers = {
    ref: (made) => observer.observe((element = made)),
    onfocusin: (event) => (current = pointed = idAt(event)),
    onfocusout: () => (pointed = null),
    onpointerover: (event) => (pointed = idAt(event) ?? (pointed?.link.matches(":focus") ? pointed : null)),
    onpointerleave: () => (pointed = null),
    onkeydown(event) {
      if (event.altKey || event.ctrlKey || event.metaKey) return;
      const place = move(locate(current, shown.groups), event.key, shown.groups, shown.layout);
      if (!place) return;
      event.preventDefault();
      [current, hasMoved] = [idOf(shown.groups[place[0]], place[1]), true];
    },
  };

  // After the draw. The focus also has to move if its pod has gone, or if its card is now in another row.
  function keepFocus(hadFocus) {
    if (hasMoved || (hadFocus && !element.contains(document.activeElement))) {
      element.querySelector('[tabindex="0"]').focus({ preventScroll: !hasMoved });
    }
    hasMoved = false;
  }

  function tooltip(groups, load) {
    if (!pointed?.link.isConnected) return null;
    const group = groups.find((each) => each.name === pointed.name);
    const object = pointed.uid ? group?.pods.find((pod) => pod.metadata.uid === pointed.uid) : group?.node;
    const props = { class: "nodes-tip", id: "nodes-tip", role: "tooltip", style: beside(pointed.link) };
    return object && h("div", props, details(object, load));
  }

  return ({ groups, ...view }) => {
    const box = element?.getBoundingClientRect() ?? { top: 0, width: 0 };
    const layout = layOut(groups, box.width / rem, view.isNamed);
    const { columns, perLine, rows } = layout;
    const [currentGroup, currentCell] = locate(current, groups);
    const near = nearRows(layout, box);
    const drawn = element ? [...new Set([...near, Math.floor(currentGroup / columns)])].sort((a, b) => a - b) : [];
    const tip = tooltip(groups, view.load);
    const hadFocus = element?.contains(document.activeElement);
    queueMicrotask(() => keepFocus(hadFocus));
    shown = { groups, layout, near };

    const card = (group) => {
      const linkProps = (cell) => ({
        "data-group": group,
        "data-cell": cell,
        tabindex: group === currentGroup && cell === currentCell ? 0 : -1,
        "aria-describedby": tip && group === currentGroup && cell === currentCell ? "nodes-tip" : null,
      });
      return nodeCard(groups[group], { ...view, linkProps });
    };
    const row = (number) => {
      const style = { top: `${rows[number].top}rem`, height: `${rows[number].height}rem` };
      const positions = Array.from({ length: columns }, (_, column) => number * columns + column);
      return h("div", { key: number, class: "nodes-row", style }, positions.filter((each) => groups[each]).map(card));
    };
    const style = { height: `${layout.height}rem`, "--columns": columns, "--per-line": perLine };
    const names = { role: "group", "aria-label": "Nodes and their pods", "aria-describedby": "nodes-keys" };
    return h(
      "div",
      null,
      h("div", { class: ["nodes-map", view.isNamed && "nodes-named"], style, ...names, ...handlers }, drawn.map(row)),
      h(
        "p",
        { id: "nodes-keys", class: "nodes-keys muted small" },
        "Arrow keys move between nodes and pods. Enter opens one.",
      ),
      tip,
    );
  };
}

/** Below the link, or above it near the window's lower edge. */
function beside(link) {
  const { left, top, bottom } = link.getBoundingClientRect();
  const isAbove = bottom + TIP.height > innerHeight && top > innerHeight / 2;
  return {
    width: `${TIP.width}px`,
    left: `${Math.max(Math.min(left, document.documentElement.clientWidth - TIP.width - TIP.gap), TIP.gap)}px`,
    ...(isAbove ? { bottom: `${innerHeight - top + TIP.gap}px` } : { top: `${bottom + TIP.gap}px` }),
  };
}
