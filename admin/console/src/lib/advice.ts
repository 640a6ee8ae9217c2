// The server words its advice for the command line. This names the console's pages, buttons and fields instead. What the console
// cannot do, such as changing a process's flags or `unsafe-recover`, stays as it is.

const control = (label: string, page: string) => `“${label}” under ${page}`;

/** Patterns for the start of a command. The first match wins, and `$1` keeps an argument. */
const COMMANDS: [pattern: string, place: string][] = [
  ["kms list", "the Encryption keys page"],
  ["kms create", control("Create key", "Encryption keys")],
  ["kms import", control("Import keys", "Encryption keys")],
  ["kms export", control("Export keys", "Encryption keys")],
  ["kms rotate (\\S+)$", "“Rotate” on the key $1"],
  ["kms rotate (\\S+) --force", "“Rotate” on the key $1, with “The current generation is lost for good”"],
  ["kms retire (\\S+)$", "“Retire” on the current generation of $1"],
  ["rewrite encrypt \\S+ --reencrypt", "“Encrypt a bucket” with “Also encrypt encrypted objects again”"],
  ["rewrite encrypt", control("Encrypt a bucket", "Encryption keys")],
  ["rewrite rewrap", control("Rewrap", "Encryption keys")],
  ["rewrite relocate", control("Convert", "Redundancy")],
  ["rewrite list", "the Encryption keys page"],
  ["verify --objects", control("Verify objects", "Damaged objects")],
  ["damage list", "the Damaged objects page"],
  ["damage check", control("Check again", "Damaged objects")],
  ["doctor", "the Overview page"],
  ["jobs", "the Jobs page"],
  ["status", "the Nodes page"],
  ["layout show", "the Nodes page"],
  ["layout resume", control("Resume", "Nodes")],
  ["layout apply --level", control("Raise level", "Redundancy")],
  ["layout apply --class", control("Change code", "Redundancy")],
  ["(?:layout apply )?--drain (\\S+)", "“Drain” on $1"],
  ["layout apply --out (\\S+)", "“Give up” on $1"],
  ["layout apply --use (\\S+)", "“Use” on $1"],
  ["layout apply --remove (\\S+)", "“Remove” on $1"],
  ["snapshot (?:list|create)", "the bucket’s Snapshots tab"],
  ["bucket clones (?:list|show)", "the new bucket’s page"],
  ["(?:key|account) list", "the Accounts page"],
  ["key create --role admin", control("Create key", "Access keys")],
  ["key create --(?:account|owner)", control("Create account", "Accounts")],
  ["key enable", "the Access keys page"],
  ["operator create", control("Create operator", "Operators")],
  ["role(?: create)?$", control("Create role", "Roles")],
  ["(target|tier|remote) create --replace", "“Replace” in the $1’s menu"],
  ["target create$", control("Create target", "Event targets")],
  ["target list", "the Event targets page"],
  ["tier list", "the Tiers page"],
  ["tier bring-home", control("Bring home", "Tiers")],
  ["tier sweep", control("Scan now", "Tiers")],
  ["remote create$", control("Create remote", "Replication")],
  ["remote test", "“Test” in the remote’s menu"],
  ["replication role (?:\\S+ )?--clear", control("Remove the role", "Replication")],
  ["replication create", control("Replicate a bucket", "Replication")],
  ["replication delete", control("Stop replicating", "Replication")],
  ["replication compare .*--accept", "“Compare all keys” and “Accept the differences”"],
  ["replication compare", control("Compare all keys", "Replication")],
  ["replication resume", control("Resume", "Replication")],
  ["replication failover", control("Hand over", "Replication")],
  ["replication promote --all", control("Take over all buckets", "Replication")],
  ["replication promote", control("Take over", "Replication")],
  ["replication standby(?! --all)", control("Stand by", "Replication")],
  ["replication (?:show|role|unsent)|remote list|site show", "the Replication page"],
  ["site create", "“Lead a site”"],
  ["site invite", "“Follow a site”"],
  ["site delete", "“End the pairing”"],
  ["import (?:show|report)", "the import’s page"],
  ["import sync", "“Copy the changes”"],
  ["(?:import )?finish --force", "“Switch even if items fail”"],
  ["import finish", control("Switch", "Moving in")],
  ["import cancel", "“Cancel the import”"],
  ["--allow-deletions (\\S+)", "`$1` in “Codes that allow deletions”"],
  ["--allow-public (\\S+)", "`$1` in “Codes that allow public access”"],
];

/** The labels of flags that mean the same in every message. */
const FLAGS: Record<string, string> = {
  "--allow-deletions": "Codes that allow deletions",
  "--allow-public": "Codes that allow public access",
  "--bucket-export": "MinIO’s bucket export",
  "--drain": "Drain",
  "--exchange": "Exchange",
  "--iam-export": "MinIO’s IAM export",
  "--no-identities": "Leave out users, groups and policies",
  "--opaque-etags": "The source’s ETags are not MD5 digests",
  "--out": "Give up",
  "--parallel": "Objects at once",
  "--password-file": "Password",
  "--rate": "Most to read per second",
  "--routing-key": "Routing key",
  "--sasl-mechanism": "Password check",
  "--skip-test": "Never send it a test event",
  "--subject": "Subject",
  "--target-ca-file": "Certificate authority",
  "--topic": "Topic",
  "--user": "User",
};

/** Advice whose meaning depends on its sentence. */
const PHRASES: [string | RegExp, string][] = [
  ["with PutBucketEncryption", "under Encryption in the bucket’s Settings"],
  ["With --force, it is retired all the same", "To go ahead anyway, select “Retire it even if something needs it”"],
  ["with --force if it is lost", "with “The current generation is lost for good” if it is lost"],
  ["remove the rules first, or use --force", "remove the rules first, in the bucket’s Events tab"],
  ["add --skip-gateway-check", "select “Rotate even if a gateway lacks the new key”"],
  ["add --replace to change it", "choose another name, or “Replace” in its menu"],
  [/for the user with --user \S+/, "on that user’s page"],
  ["choose another --name", "choose another name"],
  [": --password-file, or RINGFORT_TARGET_PASSWORD", ""],
  [": give --admin-token, or RINGFORT_ADMIN_TOKEN", ""],
  [" (--admin-endpoint is its --admin-listen)", ", in its own console"],
  ["give --account or --all-accounts", "name some accounts or let every account use it"],
  [/--account(?= must name)|(?<=import with )--account/, "“Into the account”"],
  [/--format (minio|auto)/g, "the message format $1"],
  [/--replicas (3 or 5)/, "$1 replicas"],
  ["`ringfort layout show` no longer lists", "the Redundancy page no longer lists"],
  ["repeat `ringfort import start`", "use “Change the key or options”"],
  ["repeat the command with", "try again with"],
  ["`ringfort site invite` prints", "“Follow a site” shows"],
  ["as `--allow-public` says", "as you allowed"],
  [": check --name, or begin with `ringfort import start`", ""],
  [" or its first role (`ringfort role create --account`)", ""],
  ["change it with `ringfort bucket`", "ask one to change it"],
  ["goes into --prefix", "goes into “Folder in it”"],
  ["name one with --to", "name one"],
  [/repeat `ringfort (\w+) create \S+` with --replace/, "use “Replace” in the $1’s menu"],
  [
    ": ringfort remote create --replace --allow-version-deletes",
    ": replace the remote, with “Let rules delete versions there for good”",
  ],
  ["or use --keep-buckets", "or keep its buckets"],
  ["`--existing keep` or `--existing remove`", "“Users, keys and buckets that only this site has”"],
];

/** A quoted name, a command with the verb before it, or a flag. */
const TOKEN = /"(?:[^"\\]|\\.)*"|“[^”]*”|(\b[Rr]un )?`([^`]+)`|(?<=^|[ (])--[a-z-]+(?=$|[ ,;:)]|\.(?: |$))/g;

export function inConsoleTerms(message: string): string {
  const reworded = PHRASES.reduce((text, [phrase, wording]) => text.replace(phrase, wording), message);
  return reworded.replace(TOKEN, (token, verb: string | undefined, command: string | undefined, at: number) => {
    if (!command) return FLAGS[token] ? `“${FLAGS[token]}”` : token;
    // A single word between backticks is a name.
    const place = command.includes(" ") && placeOf(command.replace(/^ringfort /, ""));
    if (!place) return token;
    const advice = verb ? `use ${place}` : place;
    return verb === "Run " || reworded.endsWith(". ", at) ? advice.replace(/^./, (it) => it.toUpperCase()) : advice;
  });
}

function placeOf(command: string) {
  for (const [pattern, place] of COMMANDS) {
    const match = new RegExp(`^(?:${pattern})(?: |$)`).exec(command);
    if (match) return place.replace("$1", () => match[1] ?? "");
  }
}
