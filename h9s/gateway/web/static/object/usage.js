import { h } from "../core/dom.js";

export default function Part() {
  return () => h("div");
}
