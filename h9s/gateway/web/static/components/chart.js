// A plot of time series. Its legend shows the latest values, or those at the pointer or the keyboard's cursor.

import { h, redraw, useStyles } from "../core/dom.js";
import { clockTime } from "../core/format.js";
import { text } from "./basics.js";
import { nearest, runsOf, timeTicks, valueTicks } from "./chart-scale.js";

await useStyles(new URL("../styles/chart.css", import.meta.url));

/** So many series have a dash pattern and a colour of their own. */
export const MAX_SERIES = 5;
const [TOP, BOTTOM, RIGHT, LETTER, TICK_SPACE] = [10, 24, 6, 6.6, 84];
// A limit that is more than so many times the highest value would flatten the lines: only the legend has it.
const HEADROOM = 5;
const MINUTE = new Intl.DateTimeFormat(undefined, { timeStyle: "short", hourCycle: "h23" });

/**
 * Props:
 * - `label`: what the plot shows, for screen readers.
 * - `series`: `{label, points}`. A point is `[milliseconds since 1970, value]`, the oldest first.
 * - `from`, `to`: the times at the two edges.
 * - `format(value)`: a value as text. `isBinary`: ticks at powers of two. `least`: the axis reaches at least this.
 * - `gap`: a line breaks between points that are more milliseconds apart, and at a value of null.
 * - `limits`: `{label, value}`, drawn as level lines.
 * - `height`: in pixels.
 */
export function Chart(_, signal) {
  let width = 0;
  let cursor = null;
  const observer = new ResizeObserver(([entry]) => {
    width = Math.floor(entry.contentRect.width);
    redraw();
  });
  signal.addEventListener("abort", () => observer.disconnect());

  return (props) => {
    const plot = layOut(props, width);
    const at = nearest(plot.moments, cursor ?? props.to)?.[0];
    const shown = plot.series.map((each) => ({ ...each, point: nearest(each.points, at, plot.gap / 2) }));
    const index = plot.moments.findIndex(([time]) => time === at);
    const point = (event) => (cursor = plot.timeAt(event.clientX - event.currentTarget.getBoundingClientRect().left));
    const slider = {
      role: "slider",
      tabindex: 0,
      "aria-label": props.label,
      "aria-valuemin": 0,
      "aria-valuemax": Math.max(plot.moments.length - 1, 0),
      "aria-valuenow": Math.max(index, 0),
      "aria-valuetext": at === undefined ? "No data" : readout(at, shown, plot.format),
      onpointermove: point,
      onpointerdown: point,
      onpointerleave: (event) => event.pointerType === "mouse" && (cursor = null),
      onfocus: () => (cursor ??= at ?? null),
      onblur: () => (cursor = null),
      onkeydown(event) {
        const moved = movedBy(event.key, index, plot.moments.length);
        if (moved === undefined) return;
        event.preventDefault();
        cursor = plot.moments[moved]?.[0] ?? null;
      },
    };
    const isReading = cursor !== null && at !== undefined;
    return h(
      "figure",
      { class: "chart" },
      h(
        "div",
        { class: "chart-plot", style: { height: `${plot.height}px` }, ref: (div) => observer.observe(div), ...slider },
        width > 0 &&
          h(
            "svg",
            { width, height: plot.height, "aria-hidden": true },
            axes(plot, isReading ? plot.x(at) : null),
            plot.limits.filter((each) => each.value <= plot.top).map((each) => limitLine(plot, each)),
            plot.series.map((each, number) => lines(plot, each, number)).reverse(),
            isReading && cursorMarks(plot, at, shown),
          ),
      ),
      legend(plot, shown),
    );
  };
}

function layOut(
  { series, from, to, format = String, isBinary, least = 0, gap = Infinity, limits = [], height = 180 },
  width,
) {
  const inside = ([time]) => time >= from && time <= to;
  const visible = series.map((each) => {
    const runs = runsOf(each.points.filter(inside), gap);
    return { label: each.label, runs, points: runs.flat() };
  });
  const points = visible.flatMap((each) => each.points);
  const peak = points.reduce((most, [, value]) => Math.max(most, value), least);
  const near = limits.map((each) => each.value).filter((value) => value <= peak * HEADROOM);
  const ticks = valueTicks(Math.max(peak, ...near), isBinary);
  const [top, bottom, right] = [ticks.at(-1), height - BOTTOM, width - RIGHT];
  const left = Math.max(...ticks.map((tick) => format(tick).length), 6) * LETTER + 8;
  const perPixel = Math.max(to - from, 1) / Math.max(right - left, 1);
  return {
    ...{ series: visible, from, to, format, gap, limits, height, ticks, top, bottom, left, right },
    moments: [...new Map(points)].sort((a, b) => a[0] - b[0]),
    x: (time) => Number((left + (time - from) / perPixel).toFixed(1)),
    y: (value) => Number((bottom - (value / top) * (bottom - TOP)).toFixed(1)),
    timeAt: (x) => from + (x - left) * perPixel,
  };
}

function movedBy(key, index, count) {
  const steps = {
    ArrowLeft: -1,
    ArrowDown: -1,
    ArrowRight: 1,
    ArrowUp: 1,
    PageDown: -10,
    PageUp: 10,
    Home: -count,
    End: count,
  };
  return key in steps ? Math.min(Math.max(index + steps[key], 0), count - 1) : undefined;
}

function readout(at, shown, format) {
  const values = shown.map(({ label, point }) => `${label} ${point ? format(point[1]) : "no data"}`);
  return `${clockTime(at)}: ${values.join(", ")}`;
}

// The times near the cursor make room for its own.
function axes({ ticks, format, from, to, left, right, height, x, y }, cursorX) {
  const { times, step } = timeTicks(from, to, Math.max((right - left) / TICK_SPACE, 2));
  const name = (time) => (step < 60_000 ? clockTime(time) : MINUTE.format(time));
  const fits = (time) => x(time) < right - 20 && (cursorX === null || Math.abs(x(time) - cursorX) > 64);
  return h(
    "g",
    { class: "chart-axes" },
    ticks.map((tick) => [
      h("path", { d: `M${left} ${Math.round(y(tick)) + 0.5}H${right}`, class: tick ? null : "chart-base" }),
      h("text", { x: left - 8, y: y(tick) + 4, "text-anchor": "end" }, tick ? format(tick) : "0"),
    ]),
    times.filter(fits).map((time) => h("text", { x: x(time), y: height - 6, "text-anchor": "middle" }, name(time))),
  );
}

// Of two limits at nearly the same height, the higher one names both.
function limitLine({ limits, top, left, right, y }, limit) {
  const close = limits.filter((each) => each.value <= top && Math.abs(y(each.value) - y(limit.value)) < 14);
  const isNamed = close.toSorted((a, b) => b.value - a.value)[0] === limit;
  const level = Math.round(y(limit.value)) + 0.5;
  const name = close.map((each) => each.label).join(", ");
  return h(
    "g",
    { class: "chart-limit" },
    h("path", { d: `M${left} ${level}H${right}` }),
    isNamed && h("text", { x: left + 4, y: level < TOP + 8 ? level + 13 : level - 4 }, name),
  );
}

function lines({ series, bottom, x, y }, { runs }, number) {
  const through = (run) => run.map(([time, value]) => `${x(time)} ${y(value)}`).join("L");
  const area = (run) => `M${x(run[0][0])} ${bottom}L${through(run)}V${bottom}z`;
  const dot = ([[time, value]]) => h("circle", { cx: x(time), cy: y(value), r: 2.5 });
  return h(
    "g",
    { class: seriesClass(number) },
    series.length === 1 && h("path", { class: "chart-area", d: runs.map(area).join("") }),
    h("path", { class: "chart-line", d: runs.map((run) => `M${through(run)}`).join("") }),
    runs.filter((run) => run.length === 1).map(dot),
  );
}

function cursorMarks({ left, right, bottom, height, x, y }, at, shown) {
  const dot = ({ point }, number) =>
    point && h("circle", { class: seriesClass(number), cx: x(point[0]), cy: y(point[1]), r: 4 });
  const middle = Math.min(Math.max(x(at), left), right - 24);
  return h(
    "g",
    { class: "chart-cursor" },
    h("path", { d: `M${x(at)} ${TOP}V${bottom}` }),
    shown.map(dot),
    h("text", { x: middle, y: height - 6, "text-anchor": "middle" }, clockTime(at)),
  );
}

function legend({ limits, format }, shown) {
  const entry = (kind, label, value) =>
    h(
      "li",
      null,
      h(
        "svg",
        { class: kind, width: 22, height: 8, "aria-hidden": true },
        h("path", { class: "chart-line", d: "M1 4.5H21" }),
      ),
      h("span", { class: "truncate muted", title: label }, text(label)),
      h("span", { class: "chart-value" }, value),
    );
  return h(
    "ul",
    { class: "chart-legend" },
    shown.map(({ label, point }, number) => entry(seriesClass(number), label, point ? format(point[1]) : "–")),
    limits.length > 0 &&
      h("li", { class: "muted" }, limits.map(({ label, value }) => `${label} ${format(value)}`).join(" · ")),
  );
}

const seriesClass = (number) => `chart-series-${number % MAX_SERIES}`;
