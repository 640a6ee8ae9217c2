import { type InfiniteData, type UseInfiniteQueryResult, useInfiniteQuery } from "@tanstack/react-query";
import { Button } from "./Button";

/** How many pages without a row are read before the user is asked to go on. */
const EMPTY_PAGES_MAX = 20;

/** Reads an admin route page by page. A page can be empty without being the last, so it skips some of those. */
export function usePages<Page extends { next: string | null }>(
  queryKey: unknown[],
  read: (after?: string) => Promise<Page>,
  hasRows: (page: Page) => boolean,
) {
  return useInfiniteQuery({
    queryKey,
    gcTime: 0,
    initialPageParam: undefined as string | undefined,
    async queryFn({ pageParam, signal }) {
      let page = await read(pageParam);
      for (let tries = 0; page.next !== null && !hasRows(page) && tries < EMPTY_PAGES_MAX && !signal.aborted; tries++)
        page = await read(page.next);
      return page;
    },
    getNextPageParam: ({ next }) => next,
  });
}

export function MorePages({ query }: { query: UseInfiniteQueryResult<InfiniteData<unknown>> }) {
  return (
    query.hasNextPage && (
      <div className="row spread">
        <p className="partial">This is not all yet.</p>
        <Button isPending={query.isFetching} onPress={() => query.fetchNextPage()}>
          Read more
        </Button>
      </div>
    )
  );
}
