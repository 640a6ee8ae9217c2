import { downloadUrl, headObject } from "../s3/object";
import type { ObjectRef } from "../s3/request";
import { InfoDialog, openDialog } from "../ui/Dialog";
import { Failure } from "../ui/states";

export const saveAs = (href: string, name = "") =>
  Object.assign(document.createElement("a"), { href, download: name }).click();

/** Lets the browser stream an object to disk. It asks first, because a failed download gives no reason. */
export async function download(object: ObjectRef) {
  try {
    if (!(await headObject(object))) throw new Error("This object no longer exists.");
    saveAs(downloadUrl(object));
  } catch (error) {
    if (!(error instanceof Error)) throw error;
    openDialog(
      <InfoDialog title="The download failed">
        <Failure error={error} />
      </InfoDialog>,
    );
  }
}
