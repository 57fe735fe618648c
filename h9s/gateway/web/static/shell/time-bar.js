// The bar that shows which earlier revision the page is at. Its code loads when it is first needed.

import { cluster } from "../cluster/state.js";
import { lazy } from "../components/lazy.js";
import { h } from "../core/dom.js";

const Slider = lazy(() => import("../history/slider.js"));

export function TimeBar() {
  return () => cluster.isPast && h(Slider);
}
