import { expect, test } from "vitest";
import { policyOf } from "../src/policy/documents";
import {
  api,
  dialog,
  endSessionAt,
  field,
  file,
  fill,
  follow,
  page,
  press,
  put,
  see,
  setup,
  shareLink,
  signIn,
  upload,
  visit,
} from "./browser";

test("single sign-on offers the trusted roles, and returns to the view that was asked for", async () => {
  const provider = String(process.env.RINGFORT_OIDC_ISSUER).replace("http://", "");
  await api("PUT", "s3/handbook");
  await put("handbook", "welcome");
  await visit(["buckets", "handbook", "object"], { key: "welcome" });
  await press(`Continue with ${provider}`);
  await see(/role/, page.getByRole("alert"));

  const trust = policyOf({
    Effect: "Allow",
    Principal: { Federated: `arn:aws:iam::root:oidc-provider/${provider}` },
    Action: "sts:AssumeRoleWithWebIdentity",
    Condition: { StringEquals: { [`${provider}:aud`]: "store" } },
  });
  const iam = (form: Record<string, string>) =>
    api("POST", "iam", {}, String(new URLSearchParams({ Version: "2010-05-08", ...form })), {
      "content-type": "application/x-www-form-urlencoded",
    });
  for (const RoleName of ["guest", "reader"])
    await iam({ Action: "CreateRole", RoleName, AssumeRolePolicyDocument: trust });
  await iam({
    Action: "AttachRolePolicy",
    RoleName: "reader",
    PolicyArn: "arn:aws:iam::aws:policy/AmazonS3ReadOnlyAccess",
  });
  await press(`Continue with ${provider}`);
  await page.getByRole("button", { name: "role/reader" }).click();
  expect(await field("Content").inputValue()).toBe("welcome");
  expect(new URL(page.url()).search).toBe("");
  expect(await (await fetch(await shareLink())).text()).toBe("welcome");

  // Signing in again must not leave the page, which holds the files.
  await iam({ Action: "DeleteRole", RoleName: "guest" });
  await iam({
    Action: "AttachRolePolicy",
    RoleName: "reader",
    PolicyArn: "arn:aws:iam::aws:policy/AmazonS3FullAccess",
  });
  await follow("handbook");
  await endSessionAt(/x-key=late/);
  await upload("Upload files", file("late", "text"));
  await see("to continue 1 upload");
  await press(`Continue with ${provider}`);
  await see("1 of 1 file uploaded");
});

test("a wrong secret is reported, and the keyboard alone creates a bucket", async () => {
  await visit([]);
  await fill({ "Access key ID": setup.key[0], "Secret key": "wrong" });
  await page.keyboard.press("Enter");
  await page.getByRole("alert").waitFor();
  await signIn(setup.key);
  await page.locator("h1:focus").waitFor();
  for (const key of ["Tab", "Tab", "Enter"]) await page.keyboard.press(key);
  await dialog().locator("input:focus").waitFor();
  await page.keyboard.press("Escape");
  await page.locator("button:focus", { hasText: "Create bucket" }).waitFor();
  await page.keyboard.press("Enter");
  await dialog().locator("input:focus").waitFor();
  await page.keyboard.type("typed\n");
  await see("No objects here");
});
