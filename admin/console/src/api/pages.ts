/** The pages of an admin route, each requested with the `next` of the one before. */
export async function* pages<Page extends { next: string | null }>(read: (after?: string) => Promise<Page>) {
  let after: string | undefined;
  do {
    const page = await read(after);
    yield page;
    after = page.next ?? undefined;
  } while (after !== undefined);
}
