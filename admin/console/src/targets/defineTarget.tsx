import { admin, type Schemas, unwrap } from "../api/admin";
import { shown } from "../api/shown";
import {
  AccountsFields,
  AuthorityField,
  accountFlags,
  accountsOf,
  given,
  givenFile,
  MoreOptions,
  NameField,
  SecretField,
} from "../services/fields";
import { showResult } from "../services/parts";
import { openAction } from "../ui/Action";
import type { FormValues } from "../ui/Form";
import { Checkbox, Field, Select } from "../ui/fields";
import { Secret, Snippet } from "../ui/Snippet";
import { CHECKS, type Target } from "./actions";
import { targetCommand } from "./command";

export const KINDS = { webhook: "Webhook", kafka: "Kafka", nats: "NATS JetStream", amqp: "AMQP" };

type Kind = keyof typeof KINDS;

const EXAMPLES: Record<Kind, string> = {
  webhook: "https://app.example.com/events",
  kafka: "kafka+tls://k1:9093,k2:9093",
  nats: "nats+tls://n1,n2,n3",
  amqp: "amqps://mq.example.com/vhost",
};

export function defineTarget(old?: Target) {
  const nameOf = (values: FormValues) => old?.name ?? given(values, "name") ?? "NAME";
  openAction({
    title: old ? `Replace ${old.name}` : "Create a target",
    submit: old ? "Replace" : "Create",
    replaces: old && shown<{ targets: Target[] }>(["targets"], ({ targets }) => targets.map((it) => it.defined_ms)),
    effect: old
      ? "Give the whole definition again, because secrets are never shown. Waiting events go to the new address."
      : "The target is stored once it has acknowledged a test event.",
    fields: (values) => <TargetFields old={old} values={values} />,
    command: (values) =>
      targetCommand(nameOf(values), given(values, "url") ?? "", {
        topic: given(values, "topic"),
        subject: given(values, "subject"),
        exchange: given(values, "exchange"),
        "routing-key": given(values, "routing_key"),
        user: given(values, "user"),
        "password-file": values.text("password") && "PASSWORD_FILE",
        "sasl-mechanism": given(values, "sasl"),
        "token-file": values.text("token") && "TOKEN_FILE",
        "signing-secret-file": values.text("signing_secret") && "SECRET_FILE",
        "target-ca-file": givenFile(values, "ca")?.name,
        format: given(values, "format"),
        "skip-test": values.has("skip_test"),
        ...accountFlags(values, old !== undefined),
      }),
    async onSubmit(values) {
      const accounts = accountsOf(values);
      const body = {
        definition: await definitionOf(values),
        accounts: accounts ?? [],
        all_accounts: !accounts,
        replace: old !== undefined,
      };
      const name = nameOf(values);
      const { arn, check, signing_secret } = await unwrap(
        admin.PUT("/admin/v1/targets/{name}", { params: { path: { name } }, body }),
      );
      showResult(
        `${name} is ready`,
        <>
          <p>{CHECKS[check]} To use it, open a bucket and add a rule under Events.</p>
          <div className="stack tight">
            <h3>ARN</h3>
            <Snippet label="ARN" text={arn} />
          </div>
          {signing_secret && <Secret title="Signing secret" text={signing_secret} />}
        </>,
      );
    },
  });
}

const definitionOf = async (values: FormValues): Promise<Schemas["TargetDefinition"]> => ({
  url: values.text("url").trim(),
  topic: given(values, "topic"),
  subject: given(values, "subject"),
  exchange: given(values, "exchange"),
  routing_key: given(values, "routing_key"),
  user: given(values, "user"),
  password: values.text("password") || undefined,
  sasl_mechanism: given(values, "sasl") as Schemas["SaslMechanism"] | undefined,
  token: given(values, "token"),
  signing_secret: given(values, "signing_secret"),
  ca_pem: await givenFile(values, "ca")?.text(),
  format: given(values, "format") as Schemas["MessageFormat"] | undefined,
  skip_test: values.has("skip_test"),
});

function TargetFields({ old, values }: { old?: Target; values: FormValues }) {
  const kind = (given(values, "kind") ?? old?.kind ?? "webhook") as Kind;
  return (
    <>
      <div className="fields">
        {!old && <NameField autoFocus />}
        <Select label="Kind" name="kind" options={Object.entries(KINDS)} defaultValue={old?.kind ?? "webhook"} />
      </div>
      <Field label="Address" name="url" isRequired placeholder={EXAMPLES[kind]} hint="As the gateways reach it." />
      {kind === "kafka" && <Field label="Topic" name="topic" isRequired />}
      {kind === "nats" && <Field label="Subject" name="subject" isRequired hint="A stream must hold it." />}
      {kind === "amqp" && (
        <div className="fields">
          <Field label="Exchange" name="exchange" hint="Empty routes by the queue’s name." />
          <Field label="Routing key" name="routing_key" />
        </div>
      )}
      {kind !== "webhook" && <LoginFields />}
      {old?.has_login && !values.text("password") && !values.text("token") && (
        <Checkbox
          label="Remove its password or token"
          required
          hint="To keep it, type it again. See also More options."
        />
      )}
      <MoreOptions>
        {kind === "webhook" && <LoginFields />}
        {(kind === "webhook" || kind === "nats") && <SecretField label="Token" name="token" />}
        {kind === "webhook" && (
          <SecretField
            label="Signing secret"
            name="signing_secret"
            hint={`Empty ${old ? "keeps the current one" : "creates one"}.`}
          />
        )}
        {kind === "kafka" && (
          <Select label="Password check" name="sasl" options={[["", "plain"], "scram-sha-256", "scram-sha-512"]} />
        )}
        <Select
          label="Message format"
          name="format"
          options={[
            ["", old ? "Unchanged" : "As each rule’s ARN says"],
            ...(old ? [["auto", "As each rule’s ARN says"] as [string, string]] : []),
            ["aws", "AWS"],
            ["minio", "MinIO"],
          ]}
        />
        <AuthorityField />
        <AccountsFields initial={old && (old.all_accounts ? null : old.accounts)} values={values} />
        <Checkbox label="Never send it a test event" name="skip_test" hint="It is stored without being tried." />
      </MoreOptions>
    </>
  );
}

const LoginFields = () => (
  <div className="fields">
    <Field label="User" name="user" />
    <SecretField label="Password" name="password" />
  </div>
);
