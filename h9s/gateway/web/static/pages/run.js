import { pageHeader } from "../components/basics.js";

export default function Page() {
  return () => pageHeader("Run");
}
