import { expect, test } from "vitest";
import { page, press, see, signIn, visit } from "./browser";

const transfers = () =>
  page.evaluate(() =>
    performance
      .getEntries()
      .filter((entry) => entry instanceof PerformanceResourceTiming)
      .map(({ name, transferSize }) => ({ name, transferSize })),
  );

test("the first load is under 400 KB", async () => {
  await signIn();
  await see("Throughput");
  const total = (await transfers()).reduce((total, { transferSize }) => total + transferSize, 0);
  console.log(`first load, up to the overview: ${total} bytes`);
  expect(total).toBeLessThan(400_000);
});

/** Milliseconds from the change of address until the rows are there. */
function open(prefix: string) {
  return page.evaluate(
    (prefix) =>
      new Promise<number>((resolve) => {
        const start = performance.now();
        new MutationObserver(
          () => document.querySelectorAll("tbody tr").length === 100 && resolve(performance.now() - start),
        ).observe(document.body, { childList: true, subtree: true });
        location.hash = `#/buckets/scale?prefix=${prefix}`;
      }),
    prefix,
  );
}

test("a folder of 100,000 objects costs one page, like one of 1,000", async () => {
  await signIn();
  const times: Record<string, number[]> = { "small/": [], "large/": [] };
  for (let round = 0; round < 9; round++) {
    for (const [prefix, samples] of Object.entries(times)) {
      await visit(["buckets", "scale"]);
      await page.reload();
      await see(prefix);
      samples.push(Math.round(await open(prefix)));
      // The request for the folder's permissions names the prefix too, but lists nothing.
      const listings = (await transfers()).filter(({ name }) => {
        const { pathname, searchParams } = new URL(name);
        return pathname.endsWith("/s3/scale") && searchParams.get("prefix") === prefix;
      });
      expect(listings).toHaveLength(1);
      expect(listings[0]?.transferSize).toBeLessThan(50_000);
    }
  }
  for (const [prefix, samples] of Object.entries(times))
    console.log(`${prefix} opens in ${samples.sort((a, b) => a - b).join(", ")} ms`);
});

test("a search in a large folder says how far it has read", async () => {
  await signIn();
  await visit(["buckets", "scale"], { prefix: "large/", match: "name", search: "15000" });
  await see("Searched only the first 10,000 names: 0 matches.");
  await press("Read more names");
  await see("Searched only the first 20,000 names: 1 match.");
});
