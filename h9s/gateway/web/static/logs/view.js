// The scrolling list of a log's lines. Only a window of them is in the document; it moves when the user nears its edge.

import { h, withVisibleOverrides } from "../core/dom.js";
import { bytes, dateTime } from "../core/format.js";

// The window's size. A few long lines take as long to lay out as many short ones.
const [MAX_ROWS, MAX_CHARACTERS] = [300, 60_000];
const [EDGE_PIXELS, END_PIXELS, MAX_MARKS] = [200, 8, 20];
const TIME = new Intl.DateTimeFormat(undefined, {
  ...{ hour: "2-digit", minute: "2-digit", second: "2-digit" },
  ...{ fractionalSecondDigits: 3, hourCycle: "h23" },
});

/**
 * Props: `lines`, `pattern` (to mark, or null), `nameOf(source)` ("" for no column), `isFollowing` (stay at the end),
 * and `onfollow(isFollowing)`, for when the user scrolls away from the end or back to it.
 */
export function LogView(first) {
  let [props, box] = [first, null];
  /** @type {Props} */
  let drawn = {};
  let [start, end, lastTop] = [0, 0, 0];
  let rows = new Map();

  function show(from, to) {
    [start, end] = [from, to];
    const next = new Map(props.lines.slice(from, to).map((line) => [line, rows.get(line) ?? rowOf(line, props)]));
    for (const [line, row] of rows) if (!next.has(line)) row.remove();
    let place = box.firstChild;
    for (const row of next.values()) {
      if (row === place) place = row.nextSibling;
      else box.insertBefore(row, place);
    }
    rows = next;
  }

  function scrollTo(top) {
    box.scrollTop = top;
    lastTop = box.scrollTop;
  }

  function showEnd() {
    show(reach(props.lines, props.lines.length, -1, 1), props.lines.length);
    scrollTo(box.scrollHeight);
  }

  // Centres the window on a row, which stays where it is on the screen.
  function moveTo(index) {
    const row = rows.get(props.lines[index]);
    const offset = row.offsetTop - box.scrollTop;
    show(reach(props.lines, index, -1, 0.5), reach(props.lines, index, 1, 0.5));
    scrollTo(row.offsetTop - offset);
  }

  function update() {
    if (props.pattern !== drawn.pattern || props.nameOf !== drawn.nameOf) show(0, 0);
    const hasChanged = props.lines !== drawn.lines || start === end;
    if (hasChanged || (props.isFollowing && !drawn.isFollowing)) showEnd();
    drawn = props;
  }

  function onscroll() {
    const [top, moved] = [box.scrollTop, box.scrollTop - lastTop];
    const below = box.scrollHeight - box.clientHeight - top;
    const isAtEnd = below < END_PIXELS && end === props.lines.length;
    lastTop = top;
    if (props.isFollowing ? moved < 0 && !isAtEnd : moved > 0 && isAtEnd) props.onfollow(isAtEnd);
    if (moved < 0 && top < EDGE_PIXELS && start > 0) moveTo(start);
    else if (moved > 0 && below < EDGE_PIXELS && end < props.lines.length) moveTo(end - 1);
  }

  function onkeydown(event) {
    if (event.key !== "Home" && event.key !== "End") return;
    event.preventDefault();
    props.onfollow(event.key === "End");
    if (event.key === "End") return;
    show(0, reach(props.lines, 0, 1, 1));
    scrollTo(0);
  }

  const region = { class: "log-lines", role: "log", "aria-live": "off", "aria-label": "Log lines", tabindex: 0 };
  return (current) => {
    props = current;
    if (box) update();
    const ref = (element) => {
      box = element;
      update();
    };
    return h("div", { ...region, ref, onscroll, onkeydown });
  };
}

// The index at which a `share` of the window ends, going from `index` up (-1) or down (1).
function reach(lines, index, direction, share) {
  let [edge, characters] = [index, 0];
  while (Math.abs(edge - index) < MAX_ROWS * share && characters < MAX_CHARACTERS * share) {
    const line = lines[direction < 0 ? edge - 1 : edge];
    if (!line) break;
    characters += line.raw.length;
    edge += direction;
  }
  return edge;
}

function element(tag, properties, ...children) {
  const made = Object.assign(document.createElement(tag), properties);
  made.append(...children.map((child) => (typeof child === "string" ? withVisibleOverrides(child) : child)));
  return made;
}

function rowOf({ source, time, text, omitted }, { pattern, nameOf }) {
  const moment = Date.parse(time);
  const name = nameOf(source);
  const parts = pattern ? text.split(pattern) : [text];
  const marked = parts.slice(0, 2 * MAX_MARKS).map((part, index) => (index % 2 ? element("mark", {}, part) : part));
  return element(
    "div",
    { className: "log-line" },
    moment
      ? element("time", { dateTime: new Date(moment).toISOString(), title: dateTime(moment) }, TIME.format(moment))
      : element("span"),
    name && element("span", { className: "log-source", title: `${source.pod}/${source.container}` }, name),
    element(
      "span",
      { className: "log-text" },
      element("bdi", { dir: "ltr" }, ...marked, parts.slice(2 * MAX_MARKS).join("")),
      omitted ? element("span", { className: "log-omitted" }, `${bytes(omitted)} more in the download`) : "",
    ),
  );
}
