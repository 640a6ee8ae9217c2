import type { DropItem } from "react-aria-components";
import type { PickedFile } from "./queue";

export const chosenFiles = (files: FileList | null): PickedFile[] =>
  [...(files ?? [])].map((file) => ({ path: file.webkitRelativePath || file.name, file }));

export async function droppedFiles(items: DropItem[]): Promise<PickedFile[]> {
  const files: PickedFile[] = [];
  async function visit(entries: Iterable<DropItem> | AsyncIterable<DropItem>, folder: string) {
    const before = files.length;
    for await (const entry of entries) {
      if (entry.kind === "file") files.push({ path: folder + entry.name, file: await entry.getFile() });
      if (entry.kind === "directory") await visit(entry.getEntries(), `${folder}${entry.name}/`);
    }
    // An empty object with the folder's name keeps it in existence.
    if (folder && files.length === before) files.push({ path: folder, file: new File([], "") });
  }
  await visit(items, "");
  return files;
}
