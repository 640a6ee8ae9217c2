import { expect, test } from "vitest";
import { statementsOf, withPublicRead } from "./documents";

test("making a prefix public keeps other statements and adds no wildcard", () => {
  const statements = statementsOf(withPublicRead('{"Statement": {"Effect": "Deny"}}', "b", "*/"));
  expect(statements).toMatchObject([{ Effect: "Deny" }, { Resource: `arn:aws:s3:::b/\${*}/*` }]);
});
