// The pages, by the first segment of their path. Those with a `section` are in the navigation.

import { lazy } from "./components/lazy.js";

const page = (title, load, section, icon) => ({ title, component: lazy(load), section, icon });

export const PAGES = new Map([
  ["", page("Overview", () => import("./pages/overview.js"), "Cluster", "overview")],
  ["nodes", page("Nodes", () => import("./pages/nodes.js"), "Cluster", "nodes")],
  ["events", page("Events", () => import("./pages/events.js"), "Cluster", "events")],
  ["stacks", page("Stacks", () => import("./pages/stacks.js"), "Applications", "stacks")],
  ["workloads", page("Workloads", () => import("./pages/workloads.js"), "Applications", "workloads")],
  ["pods", page("Pods", () => import("./pages/pods.js"), "Applications", "pods")],
  ["jobs", page("Jobs", () => import("./pages/jobs.js"), "Applications", "jobs")],
  ["services", page("Services", () => import("./pages/services.js"), "Applications", "services")],
  ["configuration", page("Configuration", () => import("./pages/configuration.js"), "Applications", "configuration")],
  ["storage", page("Storage", () => import("./pages/storage.js"), "Applications", "storage")],
  ["backups", page("Backups", () => import("./pages/backups.js"), "Applications", "backups")],
  ["resources", page("All resources", () => import("./pages/resources.js"), "Applications", "resources")],
  ["raft", page("Raft", () => import("./pages/raft.js"), "Control plane", "raft")],
  ["history", page("History", () => import("./pages/history.js"), "Control plane", "history")],
  ["notifications", page("Notifications", () => import("./pages/notifications.js"), "Control plane", "notifications")],
  ["people", page("People", () => import("./pages/people.js"), "Control plane", "people")],
  ["settings", page("Settings", () => import("./pages/settings.js"), "Control plane", "settings")],
  ["run", page("Run", () => import("./pages/run.js"))],
  ["object", page("Object", () => import("./pages/object.js"))],
]);

/** What else people call the things on a page, for the search. A plural also matches its singular. */
export const SEARCH_WORDS = new Map([
  ["", "problems health dashboard"],
  ["nodes", "machines servers drain reboot"],
  ["stacks", "compose git repository repositories syncs domains hostnames host names variables"],
  ["pods", "containers logs terminal shell"],
  ["jobs", "cronjobs schedules"],
  ["services", "domains hostnames host names ingresses ports https certificates"],
  ["configuration", "secrets configmaps"],
  ["storage", "volumes claims disks snapshots files"],
  ["backups", "restores targets s3 sftp"],
  ["people", "users colleagues accounts access roles tokens"],
  ["notifications", "alerts e-mail email webhooks slack telegram discord ntfy"],
  ["run", "deploy compose images manifests yaml"],
]);
