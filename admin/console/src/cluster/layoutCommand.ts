import type { Schemas } from "../api/admin";
import { ringfort } from "../lib/command";

export type Change = Schemas["WantedChange"];

/** The command that makes the same change. */
export function layoutCommand(change: Change): string {
  if (typeof change === "string") return ringfort(`layout ${change}`);
  const apply = (flag: string, value: string | number) => ringfort("layout apply", [], { [flag]: value });
  if ("class" in change) {
    const { name, replicas, code, zones = [] } = change.class;
    const rule = [replicas && `replicas=${replicas}`, code && `code=${code}`, ...zones.map((zone) => `zone=${zone}`)];
    return apply("class", `${name}:${rule.filter(Boolean).join() || "standard"}`);
  }
  // Every other change is one flag, whose fields are joined by an equals sign.
  const [flag, fields] = Object.entries(change)[0] as [string, object];
  return apply(flag, Object.values(fields).join("="));
}
