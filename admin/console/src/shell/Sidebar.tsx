import { useQuery } from "@tanstack/react-query";
import {
  Activity,
  CircleHelp,
  Database,
  IdCard,
  KeyRound,
  LogOut,
  type LucideIcon,
  Menu,
  ScrollText,
  Server,
  ShieldCheck,
  SunMoon,
  Terminal,
  User,
  Users,
} from "lucide-react";
import { useState } from "react";
import { useMayList } from "../access/iam";
import { admin, unwrap } from "../api/admin";
import { messageOf } from "../api/error";
import { href, queryString } from "../lib/route";
import { signOut, useSession } from "../session/session";
import { IconButton } from "../ui/Button";
import { confirmAction } from "../ui/Dialog";
import { Select } from "../ui/fields";
import { toast } from "../ui/Toast";
import { Brand } from "./Brand";
import { useSection } from "./Routes";
import { toggleTheme } from "./theme";
import { cancelWork, useUnfinishedWork } from "./work";

export function Sidebar() {
  const { can, kind, name, account } = useSession();
  const current = useSection();
  const [isOpen, setOpen] = useState(false);
  const link = (section: string, label: string, Icon: LucideIcon) => (
    <a href={href([section])} aria-current={section === current ? "page" : undefined} onClick={() => setOpen(false)}>
      <Icon />
      {label}
    </a>
  );
  return (
    <header className="sidebar" data-open={isOpen}>
      <div className="row spread">
        <Brand />
        <div className="menu-toggle">
          <IconButton icon={Menu} label="Menu" aria-expanded={isOpen} onPress={() => setOpen(!isOpen)} />
        </div>
      </div>
      <nav className="stack grow" aria-label="Main">
        {can("ReadCluster") && (
          <div>
            <small>Cluster</small>
            {link("overview", "Overview", ShieldCheck)}
            {link("nodes", "Nodes", Server)}
            {link("jobs", "Jobs", Activity)}
          </div>
        )}
        <div>
          <small>Storage</small>
          {link("buckets", "Buckets", Database)}
          {link("connect", "Connect", Terminal)}
        </div>
        <div>
          <small>Access</small>
          {link("keys", "Access keys", KeyRound)}
          {useMayList("Users") && link("users", "Users", User)}
          {useMayList("Groups") && link("groups", "Groups", Users)}
          {useMayList("Roles") && link("roles", "Roles", IdCard)}
          {useMayList("Policies") && link("policies", "Policies", ScrollText)}
          {link("explain", "Why denied?", CircleHelp)}
        </div>
        {kind === "token" && <AccountPicker account={account} section={current} />}
        {!can("ReadCluster") && account === "root" && (
          <small>To see the cluster, sign in with the admin token or as an operator.</small>
        )}
      </nav>
      <div className="identity row nowrap">
        <div className="grow">
          <strong>
            <bdi>{name}</bdi>
          </strong>
          <small>Account {account}</small>
        </div>
        <IconButton icon={SunMoon} label="Switch between light and dark" onPress={toggleTheme} />
        <SignOutButton />
      </div>
    </header>
  );
}

function AccountPicker({ account, section }: { account: string; section: string }) {
  const { data } = useQuery({ queryKey: ["accounts"], queryFn: () => unwrap(admin.GET("/admin/v1/accounts")) });
  const names = new Set([...(data?.accounts.map(({ name }) => name) ?? []), account]);
  return (
    names.size > 1 && (
      <Select
        label="Account"
        options={[...names]}
        value={account}
        onChange={(event) => location.assign(queryString({ account: event.target.value }) + href([section]))}
      />
    )
  );
}

function SignOutButton() {
  const unfinished = useUnfinishedWork();
  const leave = () => cancelWork().then(signOut);
  const ask = () =>
    confirmAction({
      title: "Sign out?",
      submit: "Sign out",
      effect: `This cancels ${unfinished}.`,
      onSubmit: leave,
    });
  return (
    <IconButton
      icon={LogOut}
      label="Sign out"
      onPress={unfinished ? ask : () => leave().catch((error) => toast(messageOf(error)))}
    />
  );
}
