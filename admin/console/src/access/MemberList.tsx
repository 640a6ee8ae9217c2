import type { UseQueryResult } from "@tanstack/react-query";
import type { ReactNode } from "react";
import { Loaded } from "../ui/states";

/** The members of an IAM list, one on each line. */
export function MemberList({
  query,
  children,
}: {
  query: UseQueryResult<Element[]>;
  children: (member: Element) => ReactNode;
}) {
  return (
    <Loaded query={query}>
      {(members) =>
        members.length === 0 ? (
          <p className="muted">None.</p>
        ) : (
          <ul className="stack tight">
            {members.map((member) => (
              <li key={member.textContent} className="row spread nowrap">
                {children(member)}
              </li>
            ))}
          </ul>
        )
      }
    </Loaded>
  );
}
