// The bar that shows which earlier revision the page is at.

import { cluster } from "../cluster/state.js";
import { notice } from "../components/basics.js";

export function TimeBar() {
  return () => cluster.isPast && notice("info", `Revision ${cluster.revision}`);
}
