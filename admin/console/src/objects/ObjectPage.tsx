import { useQuery } from "@tanstack/react-query";
import { Download, FileX, Link, Trash2 } from "lucide-react";
import { AclCard } from "../buckets/Acls";
import { usePermissions } from "../buckets/permissions";
import { bytes, count, dateTime } from "../lib/format";
import { href, navigate } from "../lib/route";
import type { Entry } from "../s3/list";
import { baseName, headObject } from "../s3/object";
import type { HeaderMap, ObjectRef } from "../s3/request";
import { objectLock, useSetting, versioning } from "../s3/settings";
import { ActionMenu, Button } from "../ui/Button";
import { openDialog } from "../ui/Dialog";
import { Card, Facts, Page } from "../ui/layout";
import { Empty, Loaded } from "../ui/states";
import { Notice } from "../ui/status";
import { type CopyAction, CopyObjects } from "./CopyObjects";
import { DeleteObjects } from "./DeleteObjects";
import { download } from "./download";
import { LocalCopy } from "./LocalCopy";
import { folderCrumbs, folderHref, objectHref, parentFolder } from "./links";
import { Preview } from "./Preview";
import { Protection } from "./Protection";
import { ShareObject } from "./ShareObject";
import { Tags } from "./Tags";
import { Versions } from "./Versions";

export function ObjectPage({ object }: { object: ObjectRef }) {
  const { bucket, key, version } = object;
  const head = useQuery({ queryKey: ["object", object], gcTime: 0, queryFn: () => headObject(object) });
  const hasVersions = useSetting(versioning, bucket).data || head.data?.["x-amz-version-id"];
  const hasLock =
    useSetting(objectLock, bucket).data ||
    head.data?.["x-amz-object-lock-mode"] ||
    head.data?.["x-amz-object-lock-legal-hold"];
  const size = Number(head.data?.["content-length"] ?? 0);
  const prefix = parentFolder(key);
  const may = usePermissions(bucket, key);
  const mayDelete = may("DeleteObject");
  const entries: Entry[] = [{ kind: "object", key, size, isLatest: true, modified: "" }];
  const remove = () =>
    openDialog(<DeleteObjects bucket={bucket} entries={entries} onDone={() => navigate(folderHref(bucket, prefix))} />);
  const copy = (action: CopyAction) => () =>
    openDialog(<CopyObjects {...{ action, bucket, prefix, entries }} onDone={(made) => navigate(objectHref(made))} />);
  return (
    <Page
      title={baseName(key)}
      parents={[["Buckets", href(["buckets"])], ...folderCrumbs(bucket, key)]}
      actions={
        head.data && (
          <>
            {!version && mayDelete && (
              <Button icon={Trash2} variant="danger" onPress={remove}>
                Delete
              </Button>
            )}
            <Button icon={Link} onPress={() => openDialog(<ShareObject object={object} />)}>
              Share
            </Button>
            <Button icon={Download} variant="primary" onPress={() => download(object)}>
              Download
            </Button>
            {!version && (
              <ActionMenu
                label="More actions"
                actions={{
                  Rename: mayDelete && may("PutObject") && copy("Rename"),
                  Copy: copy("Copy"),
                  Move: mayDelete && copy("Move"),
                }}
              />
            )}
          </>
        )
      }
    >
      {version && (
        <Notice tone="info">
          <p>
            You are looking at one version. <a href={objectHref({ bucket, key })}>Go to the current object</a>
          </p>
        </Notice>
      )}
      <Loaded query={head}>
        {(headers) =>
          headers ? (
            <div className="columns even">
              <Card title="Preview">
                <Preview key={headers.etag} object={object} headers={headers} />
              </Card>
              <div className="stack">
                <Details object={object} headers={headers} size={size} />
                {headers["x-ringfort-tier"] && <LocalCopy object={object} headers={headers} />}
                {may(version ? "GetObjectVersionTagging" : "GetObjectTagging") && <Tags object={object} />}
                <AclCard bucket={bucket} object={object} />
                {hasLock && (
                  <Protection object={{ bucket, key, version: headers["x-amz-version-id"] }} headers={headers} />
                )}
              </div>
            </div>
          ) : (
            <Empty icon={FileX} title="No such object">
              It was deleted, or it never existed.
            </Empty>
          )
        }
      </Loaded>
      {hasVersions && may("ListBucketVersions") && <Versions object={object} />}
    </Page>
  );
}

function Details({ object, headers, size }: { object: ObjectRef; headers: HeaderMap; size: number }) {
  return (
    <Card title="Details">
      <Facts
        facts={{
          Address: `s3://${object.bucket}/${object.key}`,
          Size: size < 1024 ? count(size, "byte") : `${bytes(size)} (${count(size, "byte")})`,
          Type: headers["content-type"],
          Modified: dateTime(headers["last-modified"] ?? ""),
          ETag: <code>{headers.etag}</code>,
          "Storage class": headers["x-amz-storage-class"] ?? "STANDARD",
          Encryption: headers["x-amz-server-side-encryption"] ?? "None",
          "KMS key": headers["x-amz-server-side-encryption-aws-kms-key-id"],
          Expires: headers["x-amz-expiration"] && dateTime(headers["x-amz-expiration"].split('"')[1] ?? ""),
          ...Object.fromEntries(Object.entries(headers).filter(([name]) => name.startsWith("x-amz-meta-"))),
        }}
      />
    </Card>
  );
}
