// The server words its advice for the command line. This names the console's pages, buttons and fields instead. What the console
// cannot do, such as changing a process's flags or `unsafe-recover`, stays as it is. Only commands, flags and the code of a refusal
// count, so the server can reword the sentences around them.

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
  ["key create --account", control("Create key", "Access keys")],
  ["account create", control("Create account", "Accounts")],
  ["bucket$", "an operator’s help"],
  ["key enable", "the Access keys page"],
  ["operator create", control("Create operator", "Operators")],
  ["role(?: create)?$", control("Create role", "Roles")],
  [
    "remote create --replace --allow-version-deletes",
    "“Replace” in the remote’s menu, with “Let rules delete versions there for good”",
  ],
  ["(target|tier|remote) create (?:\\S+ )?--replace", "“Replace” in the $1’s menu"],
  ["--replace$", "“Replace” in its menu"],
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
  ["replication repair", control("Repair the destination", "Replication")],
  ["replication resume", control("Resume", "Replication")],
  ["replication failover", control("Hand over", "Replication")],
  ["replication promote --all", control("Take over all buckets", "Replication")],
  ["replication promote", control("Take over", "Replication")],
  ["replication standby(?! --all)", control("Stand by", "Replication")],
  ["replication (?:show|role|unsent(?!.* --erased))|remote list|site show", "the Replication page"],
  ["site create", "“Lead a site”"],
  ["site schedule", control("Schedule snapshots", "Replication")],
  ["site invite", "“Follow a site”"],
  ["site delete", "“End the pairing”"],
  ["import (?:show|report)", "the import’s page"],
  ["import start$", "“Change the key or options”"],
  ["import sync", "“Copy the changes”"],
  ["(?:import )?finish --force", "“Switch even if items fail”"],
  ["import finish", control("Switch", "Moving in")],
  ["import cancel", "“Cancel the import”"],
  ["--existing (keep|remove)", "$1 under “Users, keys and buckets that only this site has”"],
  ["--allow-deletions (\\S+)", "`$1` in “Codes that allow deletions”"],
  ["--allow-public (\\S+)", "`$1` in “Codes that allow public access”"],
];

/** The labels of flags, and of an S3 operation that has no command. */
const FLAGS: Record<string, string> = {
  "--account": "Into the account",
  "--allow-deletions": "Codes that allow deletions",
  "--allow-hidden-keys": "I have looked for MinIO’s hidden keys",
  "--allow-public": "Codes that allow public access",
  "--bucket-export": "MinIO’s bucket export",
  "--drain": "Drain",
  "--exchange": "Exchange",
  "--format": "Message format",
  "--iam-export": "MinIO’s IAM export",
  "--keep-buckets": "Keep them, and allow writes",
  "--name": "Name",
  "--no-identities": "Leave out users, groups and policies",
  "--opaque-etags": "The source’s ETags are not MD5 digests",
  "--out": "Give up",
  "--parallel": "Objects at once",
  "--password-file": "Password",
  "--prefix": "Folder in it",
  "--rate": "Most to read per second",
  "--routing-key": "Routing key",
  "--sasl-mechanism": "Password check",
  "--skip-gateway-check": "Rotate even if a gateway lacks the new key",
  "--skip-test": "Never send it a test event",
  "--subject": "Subject",
  "--target-ca-file": "Certificate authority",
  "--topic": "Topic",
  "--user": "User",
  PutBucketEncryption: "Settings › Encryption",
};

/** What a flag or command means in a refusal with this code, or in a message that names this command. The first match wins. */
const IN_CONTEXT: [context: string, name: string, place: string][] = [
  ["KmsKeyInUse", "--force", "“Retire it even if something needs it”"],
  ["EntityAlreadyExists", "--user", "“Create key” on the page of"],
  ["kms rotate", "--force", "“The current generation is lost for good”"],
  ["NoSuchImport", "import start", "the Moving in page"],
  ["rewrite relocate", "layout show", "the Redundancy page"],
];

/** An aside, or a last clause, on how a terminal passes an address or a secret. */
const TERMINAL_ONLY = / \(--admin-endpoint [^)]*\)|: [^:"]*\bRINGFORT_(?:ADMIN_TOKEN|TARGET_PASSWORD)$/;

/** A quoted name; or a command or a flag, with the verb before it. A command may be followed by "with --replace". */
const TOKEN =
  /"(?:[^"\\]|\\.)*"|“[^”]*”|(\b(?:[Rr]un|repeat|add) )?(?:`([^`]+)`(?: with( --replace))?|(?<=^|[ (])(--[a-z-]+|PutBucketEncryption)(?=$|[ ,;:)]|\.(?: |$)))/g;

export function inConsoleTerms(message: string, code = ""): string {
  const text = message.replace(TERMINAL_ONLY, "");
  const meanings = IN_CONTEXT.filter(([context]) => context === code || text.includes(`\`ringfort ${context}`));
  return text.replace(TOKEN, (token, verb = "", command = "", option = "", flag = "", at = 0) => {
    const name: string = flag || command.replace(/^ringfort /, "") + option;
    const label = Object.hasOwn(FLAGS, name) && `“${FLAGS[name]}”`;
    // Any other single word between backticks is a name.
    const isAdvice = flag || command.includes(" ");
    const place = meanings.find((it) => it[1] === name)?.[2] || label || (isAdvice && placeOf(name));
    if (!place) return token;
    const advice: string = verb ? `${flag ? "select" : "use"} ${place}` : place;
    return verb === "Run " || text.endsWith(". ", at) ? advice.replace(/^./, (it) => it.toUpperCase()) : advice;
  });
}

function placeOf(command: string) {
  // A button makes one change, and half of a planned step may do harm.
  if ((command.match(/--(?:out|use|drain|remove|control|weight) /g) ?? []).length > 1) return;
  for (const [pattern, place] of COMMANDS) {
    const match = new RegExp(`^(?:${pattern})(?: |$)`).exec(command);
    if (match) return place.replace("$1", () => match[1] ?? "");
  }
}
