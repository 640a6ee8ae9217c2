import { MutationCache, QueryCache, QueryClient } from "@tanstack/react-query";
import { hasStatus } from "./error";

function onError(error: Error) {
  if (hasStatus(error, 401)) cache.setQueryData(["session"], null);
}

export const cache: QueryClient = new QueryClient({
  queryCache: new QueryCache({ onError }),
  mutationCache: new MutationCache({ onError }),
  defaultOptions: {
    // A server on this machine answers even if the browser thinks that it is offline.
    queries: { networkMode: "always", retry: false },
    // Mutations carry secrets, so none is kept.
    mutations: { networkMode: "always", gcTime: 0 },
  },
});

/** Reloads what is on screen and forgets the rest, so that no form starts from an outdated value. */
export function refresh() {
  cache.removeQueries({ type: "inactive" });
  return cache.invalidateQueries();
}
