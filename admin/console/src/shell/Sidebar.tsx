import { useQuery } from "@tanstack/react-query";
import { ChevronRight, LogOut, Menu, SunMoon } from "lucide-react";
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
import { GROUPS, type Group } from "./sections";
import { toggleTheme } from "./theme";
import { cancelWork, useUnfinishedWork } from "./work";

export function Sidebar() {
  const { can, kind, name, account, person } = useSession();
  const current = useSection();
  const [isOpen, setOpen] = useState(false);
  return (
    <header className="sidebar" data-open={isOpen}>
      <div className="row spread">
        <Brand />
        <div className="menu-toggle">
          <IconButton icon={Menu} label="Menu" aria-expanded={isOpen} onPress={() => setOpen(!isOpen)} />
        </div>
      </div>
      <nav className="stack grow" aria-label="Main">
        {GROUPS.map((group) => (
          <Links key={group.title} group={group} onFollow={() => setOpen(false)} />
        ))}
        {!can("ReadCluster") && account === "root" && !person && (
          <small>To see the cluster, sign in with the admin token or as an operator.</small>
        )}
      </nav>
      {kind === "token" && <AccountPicker account={account} section={current} />}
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

/** The list of links can be longer than the window. */
const reveal = (link: HTMLElement | null) => void link?.scrollIntoView({ block: "nearest" });

function Links({ group, onFollow }: { group: Group; onFollow: () => void }) {
  const { can } = useSession();
  const current = useSection();
  const mayList = {
    AccessKeys: useMayList("AccessKeys") || can("ReadAccounts"),
    Users: useMayList("Users"),
    Groups: useMayList("Groups"),
    Roles: useMayList("Roles"),
    Policies: useMayList("Policies"),
  };
  const sections = group.sections.filter(
    ({ rights, lists }) => (rights?.some(can) ?? true) && (!lists || mayList[lists]),
  );
  const [wasOpened, setOpened] = useState(false);
  if (sections.length === 0) return null;
  return (
    <details
      onToggle={(event) => event.currentTarget.open && setOpened(true)}
      open={!group.isFolded || wasOpened || sections.some(({ path }) => path === current)}
    >
      <summary>
        {group.title}
        <ChevronRight />
      </summary>
      <div>
        {sections.map(({ path, label, icon: Icon }) => (
          <a
            key={path}
            ref={path === current ? reveal : undefined}
            href={href([path])}
            aria-current={path === current ? "page" : undefined}
            onClick={onFollow}
          >
            <Icon />
            {label}
          </a>
        ))}
      </div>
    </details>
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
