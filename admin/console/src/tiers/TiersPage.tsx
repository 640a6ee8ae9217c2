import { Archive, Plus } from "lucide-react";
import { admin, unwrap } from "../api/admin";
import { useLive } from "../cluster/queries";
import { bytes, count, dateTime, number } from "../lib/format";
import { describeAccounts } from "../services/fields";
import { Remark, type State, StateBadge } from "../services/parts";
import { useSession } from "../session/session";
import { ActionMenu, Button } from "../ui/Button";
import { Card, Facts, Page } from "../ui/layout";
import { Empty, Loaded } from "../ui/states";
import { CLASSES, changeTier, defineTier, deleteTier, type Tier } from "./actions";

/** A tier counts no more waiting work than this. */
const WAITING_MAX = 1_000;
/** Each request counts every tier's bodies. */
const POLL_MS = 10_000;

export function TiersPage() {
  const list = useLive("tiers", () => unwrap(admin.GET("/admin/v1/tiers")), POLL_MS);
  const free = list.data ? CLASSES.filter((name) => !list.data.tiers.some((tier) => tier.name === name)) : [];
  return (
    <Page
      title="Tiers"
      summary="Storage classes that live in other S3 stores."
      actions={
        useSession().can("ManageTiers") &&
        free.length > 0 && (
          <Button variant="primary" icon={Plus} onPress={() => defineTier(free)}>
            Create tier
          </Button>
        )
      }
    >
      <Loaded query={list}>
        {({ tiers }) =>
          tiers.length === 0 ? (
            <Empty icon={Archive} title="No tiers">
              A tier keeps cold objects in a cheaper store, encrypted. A bucket’s lifecycle rules move them there, and
              clients read them as before.
            </Empty>
          ) : (
            tiers.map((tier) => <TierCard key={tier.name} tier={tier} />)
          )
        }
      </Loaded>
    </Page>
  );
}

function TierCard({ tier }: { tier: Tier }) {
  const { name, settings, check, definition_error, is_coming_home, unsaved_buckets = [] } = tier;
  const error = definition_error ?? tier.last_error;
  return (
    <Card
      title={name}
      summary={!definition_error && <bdi>{`In ${settings.bucket}/${settings.prefix} at ${settings.endpoint}`}</bdi>}
      actions={
        <>
          <StateBadge state={stateOf(tier)} />
          {useSession().can("ManageTiers") && (
            <>
              <Button onPress={() => changeTier(tier, "test")}>Test</Button>
              <ActionMenu
                label={`Actions for ${name}`}
                actions={{
                  "Scan now": () => changeTier(tier, "sweep"),
                  "Bring home": !is_coming_home && (() => changeTier(tier, "bring-home")),
                  "Use it again": is_coming_home && (() => changeTier(tier, "resume")),
                  Replace: () => defineTier([name], tier),
                  Delete: () => deleteTier(tier),
                }}
              />
            </>
          )}
        </>
      }
    >
      {error && <Remark tone="bad" text={error} />}
      {check && check.missing > 0 && (
        <Remark
          tone="bad"
          text={`The store has lost or damaged ${count(check.missing, "object")}. The Damaged objects page names them.`}
        />
      )}
      {check?.hidden_rules && (
        <Remark
          tone="warn"
          text={`The store's lifecycle rules cannot be read, so check that none expires objects: ${check.hidden_rules}`}
        />
      )}
      {unsaved_buckets.length > 0 && (
        <Remark
          tone="warn"
          text={`Take a new metadata backup. The last one cannot find the tiered objects of ${unsaved_buckets.join(", ")}.`}
        />
      )}
      <Facts
        facts={{
          Holds: `${bytes(tier.bytes)} in ${count(tier.bodies, "object")}`,
          Waiting: `${waiting(tier.moves_waiting)} to move, ${waiting(tier.restores_waiting)} to restore`,
          "Last scan": describeScan(tier),
          Reads: settings.requires_restore && "Only after RestoreObject",
          Accounts: describeAccounts(tier.accounts),
        }}
      />
    </Card>
  );
}

const waiting = (count: number) => `${number(count)}${count < WAITING_MAX ? "" : "+"}`;

function describeScan({ is_sweeping, swept_ms, check, failed }: Tier) {
  if (is_sweeping) return "Running";
  if (swept_ms === null) return "None yet";
  const found = check ? `${count(check.intact, "object")} found` : "the objects were not checked";
  return `${dateTime(swept_ms)}: ${found}${failed > 0 ? `, ${number(failed)} skipped` : ""}`;
}

function stateOf(tier: Tier): State {
  if (tier.definition_error) return ["bad", "Unreadable"];
  if (tier.check?.missing) return ["bad", "Damaged"];
  if (tier.last_error) return ["bad", "Failing"];
  if (tier.is_sweep_overdue) return ["warn", "Behind"];
  if (tier.failed > 0 || tier.check?.hidden_rules) return ["warn", "Not confirmed"];
  if (!tier.is_coming_home) return ["good", "In use"];
  return tier.is_sweeping || tier.bodies > 0 ? ["accent", "Coming home"] : ["neutral", "Home"];
}
