import { Tab, TabList, TabPanel, Tabs } from "react-aria-components";
import { Brand } from "../shell/Brand";
import { Form } from "../ui/Form";
import { Field } from "../ui/fields";
import { Page } from "../ui/layout";
import { SessionEnded, SessionUnknown } from "./SignInNotices";
import { SingleSignOn } from "./SingleSignOn";
import { signIn } from "./session";

export function SignInPage({ unfinished, sessionError }: { unfinished: string; sessionError?: Error }) {
  return (
    <main className="sign-in stack">
      <Brand />
      <div className="card">
        <Page title="Sign in">
          {sessionError ? <SessionUnknown error={sessionError} /> : <SessionEnded unfinished={unfinished} />}
          <SingleSignOn keepsTab={Boolean(unfinished)} />
          <Tabs className="stack" defaultSelectedKey={sessionError ? "token" : "key"}>
            <TabList className="tabs" aria-label="Method">
              <Tab id="key">Access key</Tab>
              <Tab id="token">Admin token</Tab>
            </TabList>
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
