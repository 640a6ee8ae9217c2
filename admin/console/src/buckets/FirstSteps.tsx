import { Database, FolderInput, type LucideIcon, Terminal } from "lucide-react";
import type { ReactNode } from "react";
import { href } from "../lib/route";
import { useSession } from "../session/session";
import { Button } from "../ui/Button";
import { openDialog } from "../ui/Dialog";
import { Card } from "../ui/layout";
import { CreateBucket } from "./CreateBucket";

/** What to do with a store that has no buckets. */
export function FirstSteps() {
  return (
    <Card title="No buckets yet" summary="The store is ready. Start with one of these.">
      <ul className="choices">
        <Choice icon={Database} title="Store files" text="A bucket holds objects, and the rules for them.">
          <Button variant="primary" onPress={() => openDialog(<CreateBucket taken={[]} />)}>
            Create your first bucket
          </Button>
        </Choice>
        <Choice
          icon={Terminal}
          title="Connect a program"
          text="Give it a key of its own, which can do no more than it needs."
        >
          <a className="button" href={href(["keys"])}>
            Create its key
          </a>
          <a className="button" href={href(["connect"])}>
            Copy settings
          </a>
        </Choice>
        {useSession().can("Import") && (
          <Choice
            icon={FolderInput}
            title="Move in"
            text="Copy buckets and users from MinIO, or buckets from another S3 store."
          >
            <a className="button" href={href(["imports"])}>
              Start with a dry run
            </a>
          </Choice>
        )}
      </ul>
    </Card>
  );
}

function Choice({
  icon: Icon,
  title,
  text,
  children,
}: {
  icon: LucideIcon;
  title: string;
  text: string;
  children: ReactNode;
}) {
  return (
    <li className="stack tight">
      <h3 className="name">
        <Icon />
        {title}
      </h3>
      <p className="muted grow">{text}</p>
      <div className="row">{children}</div>
    </li>
  );
}
