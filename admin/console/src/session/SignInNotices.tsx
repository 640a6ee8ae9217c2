import { useMutation } from "@tanstack/react-query";
import { cache } from "../api/cache";
import { Button } from "../ui/Button";
import { Failure } from "../ui/states";
import { Notice } from "../ui/status";
import { signOut, useLastSession } from "./session";

/** Says why the user is no longer signed in, and what waits for them. */
export function SessionEnded({ unfinished }: { unfinished: string }) {
  const last = useLastSession();
  if (!last) return null;
  if (last.isSignedOut)
    return (
      <Notice tone="warn">
        This browser is signed out. The cluster could not record that, so a copy of the session’s cookie would work
        until it expires.
      </Notice>
    );
  return (
    <Notice tone={unfinished ? "warn" : "info"}>
      <p>Your session has ended.</p>
      {unfinished && (
        <p>
          Keep this tab open, and sign in as <bdi>{last.name}</bdi> again to continue {unfinished}. Signing in as
          someone else cancels that.
        </p>
      )}
    </Notice>
  );
}

/** The server could not say whether the session holds, for example without a quorum. */
export function SessionUnknown({ error }: { error: Error }) {
  const leave = useMutation({ mutationFn: signOut });
  const retry = useMutation({ mutationFn: () => cache.refetchQueries({ queryKey: ["session"] }) });
  return (
    <div className="stack tight">
      <Failure error={leave.error ?? error} />
      <div className="fields">
        <Button isPending={retry.isPending} onPress={() => retry.mutate()}>
          Try again
        </Button>
        <Button isPending={leave.isPending} onPress={() => leave.mutate()}>
          End this session
        </Button>
      </div>
    </div>
  );
}
