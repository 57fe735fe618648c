// The page of events, the latest first.

import { cluster, memoized } from "../cluster/state.js";
import { latestFirst } from "../cluster/status.js";
import { pageHeader } from "../components/basics.js";
import { h } from "../core/dom.js";
import { eventColumns, eventText } from "../lists/columns.js";
import { listing } from "../lists/listing.js";

export default function Events() {
  const list = listing({
    what: "events",
    empty: { icon: "events", detail: "Nothing has happened lately. Old events are deleted." },
    states: [
      ["warning", "Warnings"],
      ["normal", "Normal"],
    ],
    stateOf: (event) => (event.type === "Warning" ? "warning" : "normal"),
    sections: [
      {
        title: "Events",
        kinds: ["Event"],
        objects: memoized(["Event"], () => latestFirst(cluster.list("Event"))),
        columns: () => eventColumns(true),
        searchText: eventText,
      },
    ],
  });
  return () =>
    h(
      "div",
      { class: "stack" },
      pageHeader("Events", "What the scheduler, the controllers and the nodes report."),
      list(),
    );
}
