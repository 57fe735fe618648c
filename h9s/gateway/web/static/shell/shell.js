// What surrounds every page: navigation, search, the namespace, the time bar and the connection's state.

import { mayRun } from "../cluster/permissions.js";
import { RESOURCES } from "../cluster/resources.js";
import { cluster, connect, followRoute, memoized } from "../cluster/state.js";
import {
  backToNow,
  button,
  emptyState,
  errorState,
  iconButton,
  loadingState,
  notice,
  select,
  status,
  text,
} from "../components/basics.js";
import { icon } from "../components/icons.js";
import { overlays, toast } from "../components/overlays.js";
import { request } from "../core/api.js";
import { query, sleep } from "../core/async.js";
import { h, redraw, withVisibleOverrides } from "../core/dom.js";
import { capitalized, integer } from "../core/format.js";
import { href, navigate, route, setParams } from "../core/router.js";
import { PAGES } from "../routes.js";
import { MANUAL, openSearch } from "./search.js";
import { signOut } from "./sign-in.js";
import { currentTheme, toggleTheme } from "./theme.js";
import { TimeBar } from "./time-bar.js";

const SECTIONS = Map.groupBy(
  [...PAGES].filter(([, page]) => page.section),
  ([, page]) => page.section,
);
const PRELOAD_MS = 1500;
// How many segments of the path name one page, if more than the first. The last of them is its title.
const DEPTHS = new Map([
  ["object", 4],
  ["stacks", 3],
]);

// A user who may not list namespaces still sees objects in some.
const namespaces = memoized([...RESOURCES.keys()], () => {
  const names = cluster.isForbidden("Namespace")
    ? [...RESOURCES.keys()].flatMap((kind) => cluster.all(kind).map((each) => each.metadata.namespace))
    : cluster.all("Namespace").map((each) => each.metadata.name);
  return [...new Set([...names, route.params.namespace])].filter(Boolean).sort();
});

async function userName(signal) {
  const body = { apiVersion: "authentication.k8s.io/v1", kind: "SelfSubjectReview" };
  const review = await request("/apis/authentication.k8s.io/v1/selfsubjectreviews", { method: "POST", body, signal });
  return review.status.userInfo.username;
}

function onShortcut(event) {
  if (event.defaultPrevented || document.querySelector("dialog[open]")) return;
  const isPlain = !event.ctrlKey && !event.metaKey && !event.altKey && !event.target.closest("input, textarea, select");
  const filter = /** @type {HTMLElement} */ (document.querySelector("[data-filter]"));
  if (isPlain && event.key === "/" && filter) filter.focus();
  else if ((isPlain && event.key === "/") || (event.key === "k" && (event.ctrlKey || event.metaKey))) openSearch();
  else return;
  event.preventDefault();
}

const focusMain = () => document.querySelector("main").focus({ preventScroll: true });

// With all modules loaded, every page opens at once, and even while no gateway answers.
async function preloadPages(signal) {
  await sleep(PRELOAD_MS, signal);
  for (const { component } of PAGES.values()) {
    // A module that fails costs a reload later, so none is tried while the gateway is known to be away.
    while (cluster.error?.code === 0 && !signal.aborted) await sleep(PRELOAD_MS, signal);
    if (signal.aborted || !(await component.preload())) return;
  }
}

export function Shell(_, signal) {
  let [isMenuOpen, shownKey, user] = [false, null, null];
  connect(signal);
  addEventListener("keydown", onShortcut, { signal });
  // Ages and countdowns change without any news from the cluster.
  const ticker = setInterval(redraw, 1000);
  signal.addEventListener("abort", () => clearInterval(ticker));
  preloadPages(signal);
  PAGES.get(route.segments[0] ?? "")?.component.preload();

  function enter(key, page) {
    document.title = withVisibleOverrides(
      `${route.segments[DEPTHS.get(route.segments[0]) - 1] ?? page?.title ?? "Not found"} · h9s`,
    );
    if (shownKey !== null) {
      scrollTo(0, 0);
      focusMain();
    }
    [isMenuOpen, shownKey] = [false, key];
  }

  return () => {
    followRoute();
    if (cluster.isLoaded) user ??= query(userName, signal);
    const page = PAGES.get(route.segments[0] ?? "");
    // The tabs of an object are one page.
    const key = route.segments.slice(0, DEPTHS.get(route.segments[0]) ?? 1).join("/");
    if (key !== shownKey) enter(key, page);
    return h(
      "div",
      { class: ["shell", isMenuOpen && "menu-open", cluster.isPast && "past"] },
      button("Skip to content", { class: "button skip", onclick: focusMain }),
      sidebar(user?.value, () => (isMenuOpen = false)),
      h(
        "div",
        { class: "content" },
        h(
          "header",
          { class: "top" },
          topBar(isMenuOpen, () => (isMenuOpen = !isMenuOpen)),
          h(TimeBar),
          offlineNotice(),
        ),
        h("main", { tabindex: -1, "aria-busy": !cluster.isLoaded || cluster.isLoadingPast }, content(page, key)),
      ),
      overlays(),
    );
  };
}

function content(page, key) {
  const problem = (state) => h("div", null, h("h1", { class: "visually-hidden" }, page?.title ?? "Not found"), state);
  if (!page) {
    return problem(
      emptyState({ title: "There is no such page", action: h("a", { href: href("/") }, "Go to the overview") }),
    );
  }
  if (cluster.pastError) {
    return problem(errorState(cluster.pastError, backToNow()));
  }
  // Raft's page has most to say when nothing else can be read.
  if (cluster.isLoaded || (cluster.error && route.segments[0] === "raft")) return h(page.component, { key });
  return problem(cluster.error ? errorState(cluster.error) : loadingState());
}

function sidebar(name, closeMenu) {
  const link = ([path, page]) => {
    const isCurrent = path === (route.segments[0] ?? "");
    const props = { href: href(`/${path}`), "aria-current": isCurrent ? "page" : null, onclick: closeMenu };
    return h("li", null, h("a", props, icon(page.icon), page.title));
  };
  const leave = () =>
    signOut().catch((error) => toast(`You are still signed in. ${capitalized(error.message)}`, "error"));
  return h(
    "nav",
    {
      class: "sidebar",
      id: "navigation",
      "aria-label": "Pages",
      onkeydown: (event) => event.key === "Escape" && closeMenu(),
    },
    h(
      "div",
      { class: "brand" },
      h("img", { src: "icon.svg", alt: "", width: 24, height: 24 }),
      h("span", null, "h9s"),
      h("a", { class: "link", href: MANUAL, target: "_blank" }, "Manual"),
      iconButton("close", "Close the menu", { onclick: closeMenu }),
    ),
    [...SECTIONS].map(([title, pages]) => [
      h("p", { class: "section" }, title),
      h("ul", { "aria-label": title }, pages.map(link)),
    ]),
    h(
      "div",
      { class: "account" },
      h("span", { class: "truncate", title: name }, text(name)),
      iconButton("theme", `Use the ${currentTheme() === "dark" ? "light" : "dark"} theme`, { onclick: toggleTheme }),
      iconButton("leave", "Sign out", { onclick: leave }),
    ),
  );
}

function topBar(isMenuOpen, toggleMenu) {
  const options = [["", "All namespaces"], ...namespaces().map((name) => [name, name])];
  const onclick = () => {
    toggleMenu();
    requestAnimationFrame(() => document.querySelector("#navigation ul").querySelector("a").focus());
  };
  return h(
    "div",
    { class: "top-bar" },
    iconButton("menu", "Menu", { id: "menu", "aria-expanded": isMenuOpen, "aria-controls": "navigation", onclick }),
    select("Namespace", options, route.params.namespace ?? "", (namespace) => setParams({ namespace })),
    h(
      "button",
      { type: "button", class: "button search-button", "aria-label": "Search Ctrl K", onclick: openSearch },
      icon("search"),
      h("span", null, "Search "),
      h("kbd", { "aria-hidden": true }, "Ctrl K"),
    ),
    h("span", { class: "connection", id: "connection" }, status(connection())),
    button(h("span", null, "Time travel"), {
      icon: "history",
      id: "time-travel",
      "aria-label": "Time travel",
      "aria-pressed": cluster.isPast,
      onclick: toggleTimeTravel,
    }),
    mayRun(route.params.namespace) &&
      h("a", { class: "button primary", href: href("/run", { at: null }) }, icon("plus"), "Run"),
  );
}

// Entering the past makes an entry in the browser's history, so that Back returns to the live page.
function toggleTimeTravel() {
  if (cluster.isPast) setParams({ at: null });
  else navigate(href(route.path, { ...route.params, at: cluster.latestRevision }));
}

function connection() {
  if (cluster.error)
    return { level: "error", label: cluster.error.status?.reason === "NoLeader" ? "No leader" : "Offline" };
  if (cluster.isPast) return { level: "idle", label: "Past" };
  return cluster.isLoaded ? { level: "ok", label: "Live" } : { level: "busy", label: "Connecting" };
}

function offlineNotice() {
  if (!cluster.error || !cluster.isLoaded) return null;
  const reason = capitalized(cluster.error.message).replace(/\.?$/, ". ");
  return notice(
    "warning",
    text(reason),
    `You see revision ${integer(cluster.revision)}. The page catches up by itself.`,
  );
}
