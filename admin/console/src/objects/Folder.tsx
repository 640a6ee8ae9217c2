// A folder's rows: page by page from the server, or searched and sorted here among the names that were read.

import { useInfiniteQuery, useQuery } from "@tanstack/react-query";
import { FolderOpen, SearchX } from "lucide-react";
import { useMemo, useState } from "react";
import { href, navigate, type Query, useRoute } from "../lib/route";
import { useDebounced } from "../lib/useDebounced";
import { type Entry, FOLDER_PAGE_KEYS, type FolderRef, listFolder, scanFolder } from "../s3/list";
import { Button } from "../ui/Button";
import { Empty, Loaded } from "../ui/states";
import { Pager } from "../ui/Table";
import { ObjectTable } from "./ObjectTable";
import { containing, describeCoverage, type Order, parseOrder, sorted } from "./search";

/** `match` is empty for the start of a name, `name` for any part of it, and `path` to include subfolders. */
export function useFolderView() {
  const { path, query } = useRoute();
  const { prefix = "", search = "", match = "", deleted, cursor } = query;
  return {
    ...{ prefix, search, match, deleted, cursor },
    order: parseOrder(query.sort),
    change: (change: Query) => location.replace(href(path, { ...query, cursor: undefined, ...change })),
    turnTo: (cursor?: string) => navigate(href(path, { ...query, cursor })),
  };
}

export function Folder({ bucket }: { bucket: string }) {
  const { match, order } = useFolderView();
  return match || order !== "name" ? <ScannedFolder bucket={bucket} /> : <PagedFolder bucket={bucket} />;
}

const NO_OBJECTS = (
  <Empty icon={FolderOpen} title="No objects here">
    Drop files or folders here to upload them.
  </Empty>
);

function PagedFolder({ bucket }: { bucket: string }) {
  const view = useFolderView();
  const { prefix, deleted, cursor, turnTo } = view;
  const search = useDebounced(view.search);
  // S3 lists only forwards, so remember which page led to which.
  const [previous] = useState(new Map<string | undefined, string | undefined>());
  const folder = { bucket, prefix: prefix + search, hasDeleted: Boolean(deleted) };
  const queryKey = ["folder", folder, cursor];
  const listing = useQuery({ queryKey, queryFn: ({ signal }) => listFolder(folder, cursor, signal) });
  const next = listing.data?.cursor;
  return (
    <>
      <Loaded query={listing}>
        {(page) => {
          // An empty object with the folder's own name only keeps the folder in existence.
          const entries = page.entries.filter(({ key, size }) => key !== prefix || size > 0);
          if (entries.length > 0) return <Rows key={JSON.stringify(queryKey)} bucket={bucket} entries={entries} />;
          if (cursor || next)
            return (
              <Empty icon={FolderOpen} title="Nothing on this page">
                Other pages may have objects.
              </Empty>
            );
          return search ? <NoPrefixMatches search={search} /> : NO_OBJECTS;
        }}
      </Loaded>
      <Pager
        previous={cursor && !previous.has(cursor) ? "First page" : "Previous"}
        onPrevious={Boolean(cursor) && (() => turnTo(previous.get(cursor)))}
        onNext={
          Boolean(next) &&
          (() => {
            previous.set(next, cursor);
            turnTo(next);
          })
        }
      />
    </>
  );
}

function NoPrefixMatches({ search }: { search: string }) {
  const { path, query } = useRoute();
  return (
    <Empty icon={SearchX} title="No matches">
      No name here starts with “{search}”. Upper and lower case differ.{" "}
      <a href={href(path, { ...query, match: "path" })}>Search inside names and subfolders</a>
    </Empty>
  );
}

function ScannedFolder({ bucket }: { bucket: string }) {
  const view = useFolderView();
  const { prefix, match, order, deleted } = view;
  const search = useDebounced(view.search);
  const folder: FolderRef = {
    bucket,
    prefix: match ? prefix : prefix + search,
    hasDeleted: Boolean(deleted),
    hasSubfolders: match === "path",
  };
  const scan = useInfiniteQuery({
    queryKey: ["folder", folder, "scan"],
    initialPageParam: undefined as string | undefined,
    queryFn: ({ pageParam, signal }) => scanFolder(folder, pageParam, signal),
    getNextPageParam: ({ cursor }) => cursor,
    refetchOnWindowFocus: false,
    gcTime: 0,
  });
  const { read, entries } = useMemo(() => {
    const all = (scan.data?.pages ?? [])
      .flatMap((page) => page.entries)
      .filter(({ kind, key, size }) => kind === "folder" || size > 0 || !key.endsWith("/"));
    return { read: all.length, entries: sorted(match ? containing(all, prefix, search) : all, order) };
  }, [scan.data, match, prefix, search, order]);
  function results() {
    if (entries.length > 0)
      return <Pages key={JSON.stringify([folder, search, order])} bucket={bucket} entries={entries} />;
    if (!search && !scan.hasNextPage) return NO_OBJECTS;
    if (!match && !scan.hasNextPage) return <NoPrefixMatches search={search} />;
    return (
      <Empty icon={SearchX} title={scan.hasNextPage ? "No matches so far" : "No matches"}>
        None of these names contains “{search}”.
      </Empty>
    );
  }
  return (
    <Loaded query={scan}>
      {() => (
        <>
          <div className="row spread">
            <p className={scan.hasNextPage ? "partial" : "muted"} role="status">
              {describeCoverage(read, !scan.hasNextPage, match && search ? entries.length : undefined)}
            </p>
            {scan.hasNextPage && (
              <Button isPending={scan.isFetching} onPress={() => scan.fetchNextPage()}>
                Read more names
              </Button>
            )}
          </div>
          {results()}
        </>
      )}
    </Loaded>
  );
}

function Pages({ bucket, entries }: { bucket: string; entries: Entry[] }) {
  const [offset, setOffset] = useState(0);
  const start = offset < entries.length ? offset : 0;
  const end = start + FOLDER_PAGE_KEYS;
  return (
    <>
      <Rows key={start} bucket={bucket} entries={entries.slice(start, end)} />
      <Pager
        onPrevious={start > 0 && (() => setOffset(start - FOLDER_PAGE_KEYS))}
        onNext={end < entries.length && (() => setOffset(end))}
      />
    </>
  );
}

function Rows({ bucket, entries }: { bucket: string; entries: Entry[] }) {
  const { prefix, deleted, order, change } = useFolderView();
  const onSort = (order: Order) => change({ sort: order === "name" ? undefined : order });
  return <ObjectTable {...{ bucket, prefix, deleted, entries, order, onSort }} />;
}
