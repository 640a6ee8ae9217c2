// Who can do what without signing in. The server says so, also for a policy that is not stored yet.

import { useQuery } from "@tanstack/react-query";
import { useState } from "react";
import type { Received } from "../api/admin";
import { folderPrefix } from "../objects/placement";
import { statementsOf, withoutGrants, withPublicRead } from "../policy/documents";
import { validatePolicy } from "../policy/PolicyEditor";
import { changeSetting, policy, publicAccessBlock, replaceSetting } from "../s3/settings";
import { Button } from "../ui/Button";
import { FormDialog, openDialog } from "../ui/Dialog";
import type { FormValues } from "../ui/Form";
import { Checkbox, Field, TypeToConfirm } from "../ui/fields";
import { Card } from "../ui/layout";
import { Loaded } from "../ui/states";
import { Notice } from "../ui/status";
import { usePermissions } from "./permissions";
import { useBucketInfo } from "./queries";

const Rules = ({ rules }: { rules: Received<"PublicRule">[] }) =>
  [...new Set(rules.map((it) => it.sentence))].map((sentence) => <p key={sentence}>{sentence}</p>);

export function PublicAccess({ bucket }: { bucket: string }) {
  const mayEdit = usePermissions(bucket)("PutBucketPolicy");
  const access = useBucketInfo(bucket).data?.public_access;
  if (!access) return null;
  const { summary, rules, honours_acls, blocked_by } = access;
  const actions = (
    <>
      {(rules.length > 0 || honours_acls) && (
        <Button onPress={() => openDialog(<MakePrivate bucket={bucket} hasAcls={honours_acls} />)}>Make private</Button>
      )}
      <Button variant="danger" onPress={() => openDialog(<MakePublic bucket={bucket} />)}>
        Make public
      </Button>
    </>
  );
  return (
    <Card title={summary} summary={blocked_by ?? "What is possible without signing in."} actions={mayEdit && actions}>
      <Rules rules={rules} />
      {honours_acls && <p className="muted">An object’s own ACL can make it public.</p>}
    </Card>
  );
}

/** The stored policy, and what it allows. With a prefix, a last statement opens that too. */
function usePreview(bucket: string, prefix?: string) {
  async function queryFn() {
    const seen = await policy.get(bucket);
    const document = prefix === undefined ? seen : withPublicRead(seen, bucket, prefix);
    const access = (await validatePolicy({ kind: "bucket", bucket, document })).public_access;
    return { seen, document, rules: access?.rules ?? [], block: access?.blocked_by };
  }
  return useQuery({ queryKey: ["public-preview", bucket, prefix], gcTime: 0, queryFn });
}

function MakePublic({ bucket }: { bucket: string }) {
  const [folder, setFolder] = useState("");
  const preview = usePreview(bucket, folderPrefix(folder.replace(/\*$/, "")));
  const { seen = "", document = "", rules = [], block } = preview.data ?? {};
  const added = rules.filter((it) => it.statement === statementsOf(seen).length);
  return (
    <FormDialog
      title={`Make ${bucket} public?`}
      submit="Make public"
      isDestructive
      isDisabled={added.length === 0}
      onSubmit={() => replaceSetting(policy, bucket, seen, document)}
    >
      <Field label="Only this folder" name="folder" placeholder="All objects" value={folder} onChange={setFolder} />
      <Loaded query={preview}>
        {() =>
          added.length === 0 ? (
            <Notice tone="bad">
              This would open nothing. {block ?? "The policy denies it, or would be too long."}
            </Notice>
          ) : (
            <Notice tone="warn">
              <Rules rules={[...added, ...rules.filter((it) => it.is_denial)]} />
              <p>This needs no sign-in, and includes objects that you add later.</p>
            </Notice>
          )
        }
      </Loaded>
      <TypeToConfirm word={bucket} />
    </FormDialog>
  );
}

function MakePrivate({ bucket, hasAcls }: { bucket: string; hasAcls: boolean }) {
  const preview = usePreview(bucket);
  const { seen = "", rules = [] } = preview.data ?? {};
  const grants = rules.filter((it) => !it.is_denial && it.statement !== null);
  const idOf = ({ statement, resource }: Received<"PublicRule">) => `${statement} ${resource}`;
  async function save(values: FormValues) {
    const chosen = grants.filter((it) => values.has(idOf(it)));
    if (chosen.length > 0) await replaceSetting(policy, bucket, seen, withoutGrants(seen, chosen));
    if (values.has("acls")) await changeSetting(publicAccessBlock, bucket, (it) => [...it, "IgnorePublicAcls"]);
  }
  return (
    <FormDialog title={`Make ${bucket} private?`} submit="Make private" isDisabled={!preview.data} onSubmit={save}>
      <p>Choose what to end. Its public links stop working.</p>
      <Loaded query={preview}>
        {() => grants.map((it) => <Checkbox key={idOf(it)} name={idOf(it)} label={it.sentence} defaultChecked />)}
      </Loaded>
      {hasAcls && (
        <Checkbox
          name="acls"
          defaultChecked
          label="Ignore public ACLs"
          hint="Otherwise, objects whose own ACL is public stay public. This changes the bucket’s public access block."
        />
      )}
    </FormDialog>
  );
}

/** A policy names its folders, so a public one does not stay public under another name. */
export function ClosingNotice({ bucket, keys }: { bucket: string; keys: string[] }) {
  const rules = useBucketInfo(bucket).data?.public_access?.rules ?? [];
  const isNamed = (resource: string) => keys.some((key) => resource.startsWith(`arn:aws:s3:::${bucket}/${key}`));
  const lost = rules.filter((it) => !it.is_denial && isNamed(it.resource));
  if (lost.length === 0) return null;
  return (
    <Notice tone="warn">
      <p>This closes what is public, because these rules stay with the old name:</p>
      <Rules rules={lost} />
    </Notice>
  );
}
