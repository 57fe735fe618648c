// The types that the page's modules share. Their JSDoc comments name them without an import.

/** A part of an object of the API. Its fields depend on the kind, so they are not checked. */
type Fields = Record<string, any>;

interface OwnerReference {
  apiVersion: string;
  kind: string;
  name: string;
  uid: string;
  controller?: boolean;
}

interface ObjectMeta {
  name: string;
  namespace?: string;
  uid?: string;
  resourceVersion?: string;
  generation?: number;
  creationTimestamp?: string;
  deletionTimestamp?: string;
  labels?: Record<string, string>;
  annotations?: Record<string, string>;
  finalizers?: string[];
  ownerReferences?: OwnerReference[];
}

/** An object of the API, or as much of one as a link to its page needs. */
interface ApiObject extends Fields {
  apiVersion?: string;
  kind: string;
  metadata: ObjectMeta;
  spec?: any;
  status?: any;
}

interface Resource {
  /** As kubectl spells it: "pods", "deployments.apps". */
  name: string;
  apiVersion: string;
  group: string;
  kind: string;
  plural: string;
  namespaced: boolean;
  /** Only discovery tells them. */
  verbs?: string[];
}

type Level = "ok" | "busy" | "warning" | "error" | "idle";

interface Health {
  level: Level;
  label: string;
  /** A sentence, or "". */
  cause: string;
  /** False for a ConfigMap, say. */
  hasState: boolean;
  nextStep?: string;
  suggestsLog?: boolean;
  log?: { pod: string; container: string; previous: boolean };
  evidence?: string[];
  chain?: { kind: string; namespace: string; name: string }[];
  nodes?: { name: string; fails: string[] }[];
  unseen?: string[];
}

/** In cores and bytes. */
interface Amounts {
  cpu: number;
  memory: number;
}

interface RequestOptions {
  method?: "GET" | "HEAD" | "POST" | "PATCH" | "DELETE";
  query?: Fields;
  body?: any;
  /** The media type of `body`. */
  type?: string;
  accept?: string;
  signal?: AbortSignal;
}

interface Query<Value = any> {
  value: Value | undefined;
  error: import("./static/core/api.js").ApiError | null;
  isLoading: boolean;
}

type VNode = import("./static/core/dom.js").VNode;
/** What an element may contain. An object of the API is none: show its fields. */
type Child = VNode | string | number | boolean | null | undefined | Child[];
type Props = Record<string, any>;
type Component = (props: any, signal: AbortSignal) => (props: any, children: VNode[]) => Child;

interface Column<Row = any> {
  title: string;
  cell(row: Row): Child;
  sort?(row: Row): number | string;
  /**
   * `number`, `wide` (takes the spare room and wraps), `extra` (hidden where the table is narrow).
   */
  class?: string;
}

interface TableProps<Row = any> {
  label: string;
  rows: Row[];
  columns: (Column<Row> | false | undefined)[];
  empty?: Child;
  /** 50 by default. */
  pageSize?: number;
  /** By default the uid of an object. */
  rowKey?(row: Row): string | number;
}
