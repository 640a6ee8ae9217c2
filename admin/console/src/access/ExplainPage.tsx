import { useQuery } from "@tanstack/react-query";
import { useState } from "react";
import { admin, type Received, unwrap } from "../api/admin";
import { useBuckets } from "../buckets/queries";
import { capitalize } from "../lib/format";
import { href, navigate, type Query, useRoute } from "../lib/route";
import { useSession } from "../session/session";
import { Form, type FormValues } from "../ui/Form";
import { Field, Select } from "../ui/fields";
import { Page } from "../ui/layout";
import { PairsField } from "../ui/PairsField";
import { Loaded } from "../ui/states";
import { Badge, Notice, Prose } from "../ui/status";
import { Table } from "../ui/Table";

const ACTIONS = [
  "GetObject",
  "PutObject",
  "DeleteObject",
  "ListBucket",
  "GetObjectVersion",
  "DeleteObjectVersion",
  "PutObjectTagging",
  "PutBucketPolicy",
  "DeleteBucket",
].map((name) => `s3:${name}`);

/** Condition keys are in the address under their own names, which all have a colon. */
const conditionsOf = (query: Query) =>
  Object.entries(query)
    .filter(([name]) => name.includes(":"))
    .map(([name, value = ""]): [string, string] => [name, value]);

export function ExplainPage() {
  const { query } = useRoute();
  return (
    <Page title="Why was this denied?" summary="See which rule decides a request. The request is not carried out.">
      <div className="card">
        <Question key={JSON.stringify(query)} query={query} />
      </div>
      {query.bucket && <Answer query={query} />}
    </Page>
  );
}

function Question({ query }: { query: Query }) {
  const { can, is_account_admin } = useSession();
  const [who, setWho] = useState(query.who ?? "");
  const buckets = useBuckets().data?.map(({ name }) => name);
  async function ask(values: FormValues) {
    const conditions = values.pairs("condition");
    if (conditions.some(([name]) => !name.includes(":")))
      throw new Error("Write condition keys in full, such as `aws:SourceIp`.");
    const fields = ["who", "name", "action", "bucket"].map((name) => [name, values.text(name).trim()]);
    navigate(href(["explain"], { ...Object.fromEntries([...fields, ...conditions]), key: values.text("key") }));
  }
  return (
    <Form submit="Explain" onSubmit={ask}>
      <div className="fields">
        {(is_account_admin || can("ReadAccounts")) && (
          <Select
            label="Who"
            name="who"
            value={who}
            onChange={(event) => setWho(event.target.value)}
            options={[
              ["", "You"],
              ["user", "A user"],
              ["key", "An access key"],
              ["anonymous", "Anonymous"],
            ]}
          />
        )}
        {(who === "user" || who === "key") && (
          <Field
            label={who === "user" ? "User name" : "Access key ID"}
            name="name"
            isRequired
            defaultValue={query.name}
          />
        )}
        <Field
          label="Action"
          name="action"
          isRequired
          suggestions={ACTIONS}
          placeholder="s3:GetObject"
          defaultValue={query.action}
        />
        <Field label="Bucket" name="bucket" isRequired suggestions={buckets} defaultValue={query.bucket} />
        <Field label="Object key" name="key" placeholder="The bucket itself" defaultValue={query.key} />
      </div>
      <PairsField noun="condition" initial={conditionsOf(query)} />
    </Form>
  );
}

function explain(query: Query) {
  const { who, name, bucket = "", action = "", key } = query;
  const body = {
    action,
    key,
    conditions: conditionsOf(query),
    user: who === "user" ? name : undefined,
    access_key: who === "key" ? name : undefined,
  };
  const route = who ? "/admin/v1/buckets/{name}/policy/explain" : "/admin/v1/buckets/{name}/policy/explain-self";
  return unwrap(admin.POST(route, { params: { path: { name: bucket } }, body }));
}

function Answer({ query }: { query: Query }) {
  const answer = useQuery({ queryKey: ["explain", query], gcTime: 0, queryFn: () => explain(query) });
  return (
    <section className="stack" aria-label="Decision" aria-live="polite">
      <Loaded query={answer}>
        {({ statements, ...decision }) => (
          <>
            <Decision {...decision} />
            {statements.length > 0 && (
              <Table
                label="Statements"
                rows={statements}
                rowKey={({ policy, number }) => `${policy} ${number}`}
                columns={[
                  {
                    title: "Statement",
                    cell: ({ policy, sid, number, line }) => (
                      <>
                        <bdi>{capitalize(policy ?? "bucket policy")}</bdi>
                        <br />
                        <small>
                          {sid ?? `Statement ${number}`}, line {line}
                        </small>
                      </>
                    ),
                  },
                  { title: "Effect", cell: effect },
                  { title: "Applies", cell: applies },
                ]}
              />
            )}
          </>
        )}
      </Loaded>
    </section>
  );
}

function Decision({ is_allowed, reason, depends_on }: Omit<Received<"Explanation">, "statements">) {
  if (depends_on?.length)
    return (
      <Notice tone="warn">
        <h2>
          Depends on <bdi>{depends_on.join(", ")}</bdi>
        </h2>
        <p>
          Add the request’s values as conditions above. Without them, it is {is_allowed ? "allowed" : "denied"}:{" "}
          <Prose text={reason} />
        </p>
      </Notice>
    );
  return (
    <Notice tone={is_allowed ? "good" : "bad"}>
      <h2>{is_allowed ? "Allowed" : "Denied"}</h2>
      <p>
        <Prose text={capitalize(reason)} />
      </p>
      {is_allowed ? (
        <small>A quota, an object’s ACL or a retention that it would shorten can still refuse it.</small>
      ) : (
        <small>
          A request needs a permission that covers it, and no Deny that applies. An administrator of the account can
          change the policies of the user or the bucket.
        </small>
      )}
    </Notice>
  );
}

function applies({ applies, mismatch, depends_on }: Received<"ExplainedStatement">) {
  if (depends_on?.length) return <bdi>Depends on {depends_on.join(", ")}</bdi>;
  return applies ? <strong>Yes</strong> : <bdi>No: {mismatch}</bdi>;
}

function effect({ effect, applies }: Received<"ExplainedStatement">) {
  const tone = effect === "Allow" ? "good" : "bad";
  return <Badge tone={applies ? tone : "neutral"}>{effect}</Badge>;
}
