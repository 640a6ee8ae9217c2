import { expect, test, vi } from "vitest";
import { ApiError, noResponse } from "../api/error";
import { createStore } from "../lib/store";
import { resumable } from "./resume";

/** Sends a request that fails once with `error`. */
function sendFailing(error: Error, hasEnded: boolean) {
  const identity = createStore<string | undefined>("ann");
  const controller = new AbortController();
  const request = vi.fn().mockRejectedValueOnce(error).mockResolvedValue("stored");
  const sessions = {
    identity: identity.get,
    subscribe: identity.subscribe,
    async hasEnded() {
      if (hasEnded) identity.set(undefined);
      return hasEnded;
    },
  };
  const result = resumable(sessions, "ann", controller.signal)(request);
  const ended = () => vi.waitUntil(() => identity.get() === undefined);
  return { identity, controller, request, result, ended };
}

const UNAUTHORISED = new ApiError(401, "", "");

test.each([UNAUTHORISED, noResponse()])("a request waits for its owner to sign in again", async (error) => {
  const { identity, request, result, ended } = sendFailing(error, true);
  await ended();
  expect(request).toHaveBeenCalledOnce();
  identity.set("ann");
  expect(await result).toBe("stored");
});

test("a refusal that arrives after the next sign-in does not fail the request", async () => {
  const { identity, result } = sendFailing(UNAUTHORISED, false);
  identity.set(undefined);
  identity.set("ann");
  expect(await result).toBe("stored");
});

test("a request is never sent as someone else", async () => {
  const { identity, request, result, ended } = sendFailing(UNAUTHORISED, true);
  await ended();
  identity.set("bob");
  await expect(result).rejects.toThrow("Someone else");
  expect(request).toHaveBeenCalledOnce();
});

test("cancelling ends the wait", async () => {
  const { controller, result, ended } = sendFailing(UNAUTHORISED, true);
  await ended();
  controller.abort(new Error("cancelled"));
  await expect(result).rejects.toThrow("cancelled");
});

test("a request that may have taken effect is not repeated, but one that was slowed down is", async () => {
  for (const error of [noResponse(), new ApiError(503, "ServiceUnavailable", "")])
    await expect(sendFailing(error, false).result).rejects.toBe(error);
  expect(await sendFailing(new ApiError(503, "SlowDown", ""), false).result).toBe("stored");
});
