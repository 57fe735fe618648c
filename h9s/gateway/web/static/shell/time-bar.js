// The bar that shows which earlier revision the page is at. Its code loads after the first page.

import { cluster } from "../cluster/state.js";
import { lazy } from "../components/lazy.js";
import { sleep } from "../core/async.js";
import { h } from "../core/dom.js";

const PRELOAD_MS = 2000;
const Slider = lazy(() => import("../history/slider.js"));

export function TimeBar(_, signal) {
  // Like the pages, so that it opens even while no gateway answers.
  sleep(PRELOAD_MS, signal).then(Slider.preload);
  return () => cluster.isPast && h(Slider);
}
