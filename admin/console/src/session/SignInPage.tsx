import { useState } from "react";
import { type Key, Tab, TabList, TabPanel, Tabs } from "react-aria-components";
import { Brand } from "../shell/Brand";
import { Form } from "../ui/Form";
import { Field } from "../ui/fields";
import { Page } from "../ui/layout";
import { SessionEnded, SessionUnknown } from "./SignInNotices";
import { SingleSignOn } from "./SingleSignOn";
import { signIn, useSignInMethods } from "./session";

export function SignInPage({ unfinished, sessionError }: { unfinished: string; sessionError?: Error }) {
  const hasLdap = useSignInMethods().data?.has_ldap;
  const [chosen, choose] = useState<Key>();
  const usual = hasLdap ? "ldap" : "key";
  return (
    <main className="sign-in stack">
      <Brand />
      <div className="card">
        <Page title="Sign in">
          {sessionError ? <SessionUnknown error={sessionError} /> : <SessionEnded unfinished={unfinished} />}
          <SingleSignOn keepsTab={Boolean(unfinished)} />
          <Tabs className="stack" selectedKey={chosen ?? (sessionError ? "token" : usual)} onSelectionChange={choose}>
            <TabList className="tabs" aria-label="Method">
              {hasLdap && <Tab id="ldap">Directory</Tab>}
              <Tab id="key">Access key</Tab>
              <Tab id="token">Admin token</Tab>
            </TabList>
            <TabPanel id="ldap">
              <Form
                submit="Sign in"
                onSubmit={(values) =>
                  signIn({ method: "ldap", username: values.text("name"), password: values.text("password") })
                }
              >
                <Field
                  label="User name"
                  name="name"
                  autoComplete="username"
                  isRequired
                  hint="That of your company’s account."
                />
                <Field label="Password" name="password" type="password" autoComplete="current-password" isRequired />
              </Form>
            </TabPanel>
            <TabPanel id="key">
              <Form
                submit="Sign in"
                onSubmit={(values) =>
                  signIn({
                    method: "key",
                    access_key: values.text("id").trim(),
                    secret_key: values.text("secret").trim(),
                  })
                }
              >
                <Field label="Access key ID" name="id" autoComplete="username" isRequired />
                <Field label="Secret key" name="secret" type="password" autoComplete="current-password" isRequired />
              </Form>
            </TabPanel>
            <TabPanel id="token">
              <Form
                submit="Sign in"
                onSubmit={(values) => signIn({ method: "token", token: values.text("token").trim() })}
              >
                <Field
                  label="Token"
                  name="token"
                  type="password"
                  isRequired
                  hint="It has every right. Unless you chose it, it is in the file admin-token in the first data folder."
                />
              </Form>
            </TabPanel>
          </Tabs>
        </Page>
      </div>
    </main>
  );
}
