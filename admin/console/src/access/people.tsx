// People from a directory or an OpenID Connect provider, and the links that put them into groups.

import { Plus, X } from "lucide-react";
import { admin, type Received, unwrap } from "../api/admin";
import { ringfort } from "../lib/command";
import { dateTime } from "../lib/format";
import { useSession, useSignInMethods } from "../session/session";
import { openAction } from "../ui/Action";
import { Button, IconButton } from "../ui/Button";
import { Field } from "../ui/fields";
import { Card, Facts } from "../ui/layout";
import { Badge } from "../ui/status";
import { useIdentities } from "./iam";

type Person = Received<"PersonInfo">;

export function describePause({ provider, suspension, is_paused, keys_pause_ms }: Person) {
  const renewal = provider === "ldap" ? "check of the directory" : "sign-in";
  if (suspension) return `The keys are suspended: ${suspension}.`;
  if (is_paused) return `The keys are paused until the next ${renewal}.`;
  return `The keys work until ${dateTime(keys_pause_ms)}. Each ${renewal} extends that.`;
}

export function PersonBadge({ person }: { person?: Person | null }) {
  if (!person) return null;
  return (
    <div className="row">
      <bdi>{person.login}</bdi>
      <small>{person.provider}</small>
      {person.is_paused && <Badge tone="warn">{person.suspension ? "Suspended" : "Paused"}</Badge>}
    </div>
  );
}

export function PersonCard({ name }: { name: string }) {
  const person = useIdentities()?.users.find((it) => it.name === name)?.person;
  if (!person) return null;
  return (
    <Card title="Person" summary={describePause(person)}>
      <Facts
        facts={{
          Provider: person.provider,
          Login: person.login,
          Entry: person.dn,
          "Permanent ID": person.id,
          "Policies from the claim": person.claimed_policies.join(", "),
          "Only the denials of": person.unconfirmed_groups.join(", "),
        }}
      />
    </Card>
  );
}

export function GroupLinks({ group }: { group: string }) {
  const { account } = useSession();
  const links = useIdentities()?.groups.find((it) => it.name === group)?.links;
  const methods = useSignInMethods().data;
  if (!links || (links.length === 0 && !methods?.has_ldap && !methods?.oidc_issuers.length)) return null;
  const send = (change: "link-group" | "unlink-group", link: string) =>
    unwrap(
      admin.POST("/admin/v1/identities/{account}", { params: { path: { account } }, body: { change, group, link } }),
    );
  const command = (verb: string, link: string) =>
    ringfort(`group ${verb}`, [group], { link, account: account !== "root" && account });
  const add = () =>
    openAction({
      title: `Link ${group}`,
      submit: "Link",
      effect: "The people of that group at the provider get this group’s policies at once.",
      fields: (
        <Field label="Link" name="link" isRequired autoFocus hint="ldap:cn=staff,dc=example,dc=com or oidc:staff" />
      ),
      command: (values) => command("add-user", values.text("link").trim()),
      onSubmit: (values) => send("link-group", values.text("link").trim()),
    });
  const remove = (link: string) =>
    openAction({
      title: `Unlink ${group}?`,
      submit: "Unlink",
      effect: "This group’s policies, including their denials, no longer apply to those people.",
      command: command("remove-user", link),
      onSubmit: () => send("unlink-group", link),
    });
  return (
    <Card
      title="Links"
      summary="The provider’s groups whose people are in this group."
      actions={
        <Button icon={Plus} onPress={add}>
          Add link
        </Button>
      }
    >
      {links.length === 0 && <p className="muted">None.</p>}
      {links.map((link) => (
        <div key={link} className="row spread nowrap">
          <code>
            <bdi>{link}</bdi>
          </code>
          <IconButton icon={X} label={`Unlink ${link}`} onPress={() => remove(link)} />
        </div>
      ))}
    </Card>
  );
}
