import type { UseInfiniteQueryResult, UseQueryResult } from "@tanstack/react-query";
import type { LucideIcon } from "lucide-react";
import type { ReactNode } from "react";
import { ApiError, hasStatus } from "../api/error";
import { capitalize } from "../lib/format";
import { href } from "../lib/route";
import { Button } from "./Button";
import { Notice, Prose } from "./status";

export function Loading() {
  return (
    <div className="skeleton stack tight" role="status" aria-label="Loading">
      <i />
      <i />
      <i />
    </div>
  );
}

export function Empty({ icon: Icon, title, children }: { icon: LucideIcon; title: string; children?: ReactNode }) {
  return (
    <div className="empty">
      <Icon />
      <strong>{title}</strong>
      <p>{children}</p>
    </div>
  );
}

export function Failure({ error, onRetry }: { error: Error; onRetry?: () => void }) {
  const refusal = error instanceof ApiError ? error : undefined;
  const isDenied = refusal?.code === "AccessDenied";
  return (
    <div role="alert">
      <Notice tone={isDenied ? "warn" : "bad"}>
        <p title={refusal?.code}>
          <Prose text={capitalize(error.message)} />
        </p>
        {isDenied && refusal.request?.bucket && (
          <p>
            <a href={href(["explain"], refusal.request)}>Why was this denied?</a>
          </p>
        )}
        {onRetry && !isDenied && (
          <div>
            <Button onPress={onRetry}>Try again</Button>
          </div>
        )}
      </Notice>
    </div>
  );
}

/** The loading, failed and loaded states of a query. Data that could not be reloaded stays, below the error. */
export function Loaded<T>({
  query,
  children,
}: {
  query: UseQueryResult<T> | UseInfiniteQueryResult<T>;
  children: (value: T) => ReactNode;
}) {
  if (query.isPending) return <Loading />;
  const isGone = hasStatus(query.error, 403, 404);
  return (
    <>
      {query.error && <Failure error={query.error} onRetry={() => query.refetch()} />}
      {query.data !== undefined && !isGone && children(query.data)}
    </>
  );
}
