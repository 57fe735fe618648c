// Line icons on a grid of 16 × 16.

import { h } from "../core/dom.js";

const RING = "M8 1.75a6.25 6.25 0 1 0 0 12.5a6.25 6.25 0 0 0 0-12.5";
const PATHS = {
  ok: `${RING}M5.4 8.2l1.8 1.8 3.4-3.8`,
  busy: `${RING}M8 4.75V8l2.2 1.4`,
  warning: "M8 2.2l6.3 11.1H1.7zM8 6.6v3M8 11.4v.1",
  error: "M5.4 1.75h5.2l3.65 3.65v5.2l-3.65 3.65H5.4L1.75 10.6V5.4zM6 6l4 4M10 6l-4 4",
  idle: `${RING}M5.5 8h5`,
  info: `${RING}M8 7.5v3.3M8 5.2v.1`,
  overview: "M2 2.5h5v6H2zM9.5 2.5H14V6H9.5zM2 11h5v2.5H2zM9.5 8.5H14v5H9.5z",
  stacks: "M2 9h5v4.5H2zM9 9h5v4.5H9zM5.5 2.5h5V7h-5z",
  stop: `${RING}M6 6h4v4H6z`,
  workloads: "M8 2l6 3-6 3-6-3zM2 8l6 3 6-3M2 11l6 3 6-3",
  pods: "M8 1.75l5.5 3.1v6.3L8 14.25l-5.5-3.1v-6.3zM2.5 4.85L8 8l5.5-3.15M8 8v6.25",
  nodes: "M2 2.5h12V7H2zM2 9h12v4.5H2zM4.5 4.75h.1M4.5 11.25h.1",
  services: "M1.5 8H6M6 8c3 0 2-4.5 5-4.5h3M6 8c3 0 2 4.5 5 4.5h3M6 8h8",
  jobs: "M2 4l1.3 1.3L5.5 3M2 11l1.3 1.3L5.5 10M8 4.2h6M8 11.2h6",
  configuration: "M2 4.5h6M11 4.5h3M2 11.5h3M8 11.5h6M8 2.7h3v3.6H8zM5 9.7h3v3.6H5z",
  settings: "M8 1.8l5.4 3.1v6.2L8 14.2l-5.4-3.1V4.9zM6 8a2 2 0 104 0 2 2 0 10-4 0",
  notifications: "M2.5 11.5h11L12 9.3V6a4 4 0 0 0-8 0v3.3zM6.5 13.7h3",
  storage: "M2.5 4c0-2.7 11-2.7 11 0s-11 2.7-11 0v8c0 2.7 11 2.7 11 0V4M2.5 8c0 2.7 11 2.7 11 0",
  backups: "M1.75 2.5h12.5v3.25H1.75zM3 5.75v7.75h10V5.75M6.25 8.5h3.5",
  events: "M1.5 8h3l2-5 3 10 2-5h3",
  history: "M2.2 6A6 6 0 1 1 2.3 10.3M2 2.5V6h3.5M8 5v3.2l2.2 1.3",
  raft: "M8 1.8a2 2 0 1 0 .01 0M3.3 10a2 2 0 1 0 .01 0M12.7 10a2 2 0 1 0 .01 0M7 5.6l-2.7 4.6M9 5.6l2.7 4.6M5.3 12h5.4",
  resources: "M2.5 2.5h4v4h-4zM9.5 2.5h4v4h-4zM2.5 9.5h4v4h-4zM9.5 11.5h4M11.5 9.5v4",
  people: "M6 2.5a2.5 2.5 0 1 0 .01 0M1.5 13.5c0-5 9-5 9 0M10.5 2.7a2.5 2.5 0 0 1 0 4.6M12 9.9c1.5.6 2.5 1.8 2.5 3.6",
  search: "M7 2.5a4.5 4.5 0 1 0 .01 0M10.3 10.3l3.4 3.4",
  plus: "M8 3v10M3 8h10",
  minus: "M3 8h10",
  close: "M4 4l8 8M12 4l-8 8",
  menu: "M2.5 4h11M2.5 8h11M2.5 12h11",
  right: "M6 3.5L10.5 8 6 12.5",
  left: "M10 3.5L5.5 8l4.5 4.5",
  up: "M3.5 10L8 5.5l4.5 4.5",
  down: "M3.5 6L8 10.5 12.5 6",
  arrow: "M2.5 8h11M9.5 4l4 4-4 4",
  theme: `${RING}v12.5M8 5l3.5-2M8 8l5.3-3M8 11l6.1-3.5`,
  leave: "M6 2.5H3v11h3M6.5 8H14M11 5l3 3-3 3",
  lock: "M3.5 7h9v6.5h-9zM5.5 7V4.8a2.5 2.5 0 0 1 5 0V7",
  follow: "M8 2.5v11M4 9.5l4 4 4-4",
  folder: "M1.75 3h4.5l1.5 2h6.5v8H1.75z",
  file: "M3.5 1.75h5.5l3.5 3.5v9h-9zM9 1.75v3.5h3.5",
  download: "M8 2v8M4.5 6.8L8 10.3l3.5-3.5M2.5 13.5h11",
  copy: "M5.5 5.5h8v8h-8zM10.5 3.3v-.8h-8v8h.8",
  trash: "M2.5 4.2h11M6 4.2V2.3h4v1.9M4 4.2l.6 9.5h6.8l.6-9.5",
  restart: "M13.8 6A6 6 0 1 0 13.7 10.3M14 2.5V6h-3.5",
  undo: "M5.5 2.5L2.5 5.5l3 3M2.5 5.5h7a4 4 0 0 1 0 8H6",
  pause: "M5.5 3v10M10.5 3v10",
  play: "M4.5 2.8v10.4L13 8z",
  edit: "M2.5 13.5l.7-3.2L11 2.5 13.5 5l-7.8 7.8z",
  bolt: "M9 1.8L3.5 9H8l-1 5.2L12.5 7H8z",
};

/** Decoration: the text beside it, or the button's label, says what it means. */
export function icon(name) {
  return h("svg", { class: "icon", viewBox: "0 0 16 16", "aria-hidden": true }, h("path", { d: PATHS[name] }));
}
