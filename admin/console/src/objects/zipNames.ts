const NAME_BYTES_MAX = 240;

/** A name that means the same single file or folder on Linux, macOS and Windows. */
export function safeName(name: string): string {
  const characters = [...name.replace(/[/\\:*?"<>|\p{Cc}\p{Bidi_Control}]/gu, "_")];
  // Shortening in the middle keeps the extension.
  while (new Blob([characters.join("")]).size > NAME_BYTES_MAX) characters.splice(characters.length >> 1, 1);
  return (
    characters
      .join("")
      .replace(/[. ]+$/, (end) => "_".repeat(end.length))
      .replace(/^(con|prn|aux|nul|com\d|lpt\d) *(\.|$)/i, "_$&") || "_"
  );
}

/** Gives each path a name in an archive. None leaves the folder it is unpacked in, and none overwrites another. */
export function zipNamer() {
  const taken = new Set<string>();
  const folders = new Map<string, string>();
  function claim(parent: string, name: string): string {
    const safe = safeName(name);
    for (let copy = 1; ; copy++) {
      const path = parent + (copy === 1 ? safe : safe.replace(/(?<=.)(\.[^.]*)?$/, ` (${copy})$1`));
      // Some file systems ignore case and the composition of letters.
      const folded = path.normalize().toLowerCase();
      if (taken.has(folded)) continue;
      taken.add(folded);
      return path;
    }
  }
  return (path: string): string => {
    const names = path.split("/");
    const file = names.pop();
    let [original, parent] = ["", ""];
    for (const name of names) {
      original += `${name}/`;
      parent = folders.get(original) ?? `${claim(parent, name)}/`;
      folders.set(original, parent);
    }
    return file || !parent ? claim(parent, file ?? "") : parent;
  };
}
