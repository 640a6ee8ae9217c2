import axe from "axe-core";
import { expect } from "vitest";
import { page } from "./browser";

const LOOKS = [
  ["light", 390],
  ["dark", 390],
  ["dark", 1280],
  ["light", 1280],
] as const;

/**
 * Checks the view narrow and wide, light and dark. Saves screenshots if CONSOLE_SCREENSHOTS names a folder.
 * CONSOLE_VIEWS selects views by a regular expression.
 */
export async function inspect(name: string) {
  if (!new RegExp(process.env.CONSOLE_VIEWS ?? "").test(name)) return;
  await page.getByRole("status", { name: "Loading" }).first().waitFor({ state: "detached" });
  if (!(await page.evaluate("'axe' in window"))) await page.evaluate(axe.source);
  for (const [colorScheme, width] of LOOKS) {
    const look = `${name}-${colorScheme}-${width}`;
    await page.emulateMedia({ colorScheme });
    await page.setViewportSize({ width, height: 800 });
    const { violations } = await page.evaluate<axe.AxeResults>(
      "axe.run({ preload: false, resultTypes: ['violations'] })",
    );
    const serious = violations.filter(({ impact }) => impact === "serious" || impact === "critical");
    expect
      .soft(
        serious.map(({ id, nodes }) => `${id}: ${nodes[0]?.html}`),
        look,
      )
      .toEqual([]);
    expect.soft(await page.evaluate(() => document.documentElement.scrollWidth), look).toBeLessThanOrEqual(width);
    const folder = process.env.CONSOLE_SCREENSHOTS;
    if (folder) await page.screenshot({ path: `${folder}/${look}.png`, caret: "initial", fullPage: true });
  }
}
