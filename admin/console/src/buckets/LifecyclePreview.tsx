import { useInfiniteQuery } from "@tanstack/react-query";
import { admin, type Received, unwrap } from "../api/admin";
import { bytes, count, dateTime } from "../lib/format";
import { Button } from "../ui/Button";
import { Loaded } from "../ui/states";
import { Badge, Notice } from "../ui/status";
import { Table } from "../ui/Table";

type Group = Received<"PreviewGroup">;

/** A large bucket is scanned only for this long, until the user asks for more. */
const SCAN_MS = 4000;

const idOf = (group: Group) => `${group.at_ms} ${group.what} ${group.rule}`;

function describe(group: Group): string {
  const [noun = "", ...destination] = group.what.split(" ");
  return [count(group.count, noun.replace("-", " ")), ...destination].join(" ");
}

async function scan(name: string, document: string | undefined, start: string | null, signal: AbortSignal) {
  const deadline = performance.now() + SCAN_MS;
  const groups: Group[] = [];
  let place = start;
  do {
    const page = await unwrap(
      admin.POST("/admin/v1/buckets/{name}/lifecycle/preview", {
        params: { path: { name } },
        body: { place, document },
      }),
    );
    groups.push(...page.groups);
    place = page.next;
  } while (place && performance.now() < deadline && !signal.aborted);
  return { groups, place };
}

function addUp(groups: Group[]): Group[] {
  const totals = new Map<string, Group>();
  for (const group of groups) {
    const before = totals.get(idOf(group)) ?? { count: 0, bytes: 0 };
    totals.set(idOf(group), { ...group, count: before.count + group.count, bytes: before.bytes + group.bytes });
  }
  return [...totals.values()].sort((a, b) => (a.at_ms ?? 0) - (b.at_ms ?? 0));
}

/** What the rules in `document` would delete, or else the stored ones. */
export function LifecyclePreview({ bucket, document }: { bucket: string; document?: string }) {
  const preview = useInfiniteQuery({
    queryKey: ["lifecycle-preview", bucket, document],
    queryFn: ({ pageParam, signal }) => scan(bucket, document, pageParam, signal),
    initialPageParam: null as string | null,
    getNextPageParam: ({ place }) => place,
    select: ({ pages }) => addUp(pages.flatMap(({ groups }) => groups)),
    refetchOnWindowFocus: false,
    gcTime: 0,
  });
  return (
    <Loaded query={preview}>
      {(groups) => (
        <>
          {preview.hasNextPage && (
            <Notice tone="info">
              <div className="row spread">
                This covers only a part of the bucket.
                <Button isPending={preview.isFetching} onPress={() => preview.fetchNextPage()}>
                  Scan more
                </Button>
              </div>
            </Notice>
          )}
          {groups.length === 0 ? (
            <p className="muted">Nothing matches.</p>
          ) : (
            <Table
              label="Planned changes"
              rows={groups}
              rowKey={idOf}
              columns={[
                { title: "When", cell: ({ at_ms }) => (at_ms ? dateTime(at_ms) : <Badge tone="warn">Due now</Badge>) },
                { title: "What", cell: describe },
                { title: "Rule", isWideOnly: true, cell: ({ rule }) => <bdi>{rule}</bdi> },
                { title: "Size", kind: "number", cell: (group) => bytes(group.bytes) },
              ]}
            />
          )}
        </>
      )}
    </Loaded>
  );
}
