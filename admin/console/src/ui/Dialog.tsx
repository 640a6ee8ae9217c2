// One dialog at a time. It lives outside the view that opened it, so a reload of that view cannot close it.

import { Fragment, type ReactNode, useEffect, useState } from "react";
import { Dialog, Heading, Modal, ModalOverlay } from "react-aria-components";
import { messageOf } from "../api/error";
import { onNavigation } from "../lib/route";
import { createStore } from "../lib/store";
import { Button } from "./Button";
import { Form, type FormProps, type FormValues } from "./Form";
import { toast } from "./Toast";

const current = createStore<ReactNode>(null);
let serial = 0;

export const openDialog = (dialog: ReactNode) => current.set(<Fragment key={++serial}>{dialog}</Fragment>);

export function closeDialog() {
  serial++;
  current.set(null);
}

/** Whether the dialog shows a new secret or an edited policy. Then only its buttons close it. */
export const holdsUnsaved = () => document.querySelector(".modal [data-unsaved]") !== null;

const dismiss = () => holdsUnsaved() || closeDialog();

export function DialogHost() {
  const dialog = current.useValue();
  useEffect(() => onNavigation(dismiss), []);
  useEffect(() => closeDialog, []);
  return (
    <ModalOverlay className="overlay" isOpen={dialog !== null} onOpenChange={dismiss}>
      <Modal className="modal">{dialog}</Modal>
    </ModalOverlay>
  );
}

export function InfoDialog({ title, children }: { title: string; children: ReactNode }) {
  return (
    <Dialog className="stack">
      <Heading slot="title">{title}</Heading>
      {children}
      <div className="row end">
        <Button onPress={closeDialog}>Done</Button>
      </div>
    </Dialog>
  );
}

/** Closes after success, unless `onSubmit` has opened the next dialog. */
export function FormDialog({ title, onSubmit, ...form }: FormProps & { title: string }) {
  const [ownSerial] = useState(serial);
  const isOpen = () => serial === ownSerial;
  async function submit(values: FormValues) {
    try {
      await onSubmit(values);
    } catch (error) {
      if (!isOpen()) toast(messageOf(error));
      throw error;
    }
  }
  return (
    <Dialog className="stack">
      <Heading slot="title">
        <bdi>{title}</bdi>
      </Heading>
      <Form {...form} onSubmit={submit} onCancel={closeDialog} onSuccess={() => isOpen() && closeDialog()} />
    </Dialog>
  );
}

/** Asks before an action, and says what it will do. */
export function confirmAction({ effect, ...dialog }: FormProps & { title: string; effect: string }) {
  openDialog(
    <FormDialog isDestructive {...dialog}>
      <p>{effect}</p>
    </FormDialog>,
  );
}
