import { useMutation } from "@tanstack/react-query";
import { type ReactNode, useRef, useState } from "react";
import { Form as AriaForm } from "react-aria-components";
import { refresh } from "../api/cache";
import type { Shown } from "../api/shown";
import { Button } from "./Button";
import { Failure } from "./states";
import { toast } from "./Toast";

export class FormValues extends FormData {
  text(name: string): string {
    return String(this.get(name) ?? "");
  }

  pairs(noun: string): [string, string][] {
    const values = this.getAll(`${noun}-value`);
    return this.getAll(`${noun}-name`).map((name, index) => [String(name), String(values[index])]);
  }
}

export interface FormProps {
  submit: string;
  onSubmit: (values: FormValues) => Promise<unknown>;
  /** What the form replaces, as it was shown when the form opened. */
  replaces?: Shown;
  /** Announced after success. */
  done?: string;
  isDestructive?: boolean;
  isDisabled?: boolean;
  children?: ReactNode;
}

/** Sends once at a time, and keeps the input if the server refuses it. */
export function Form({
  submit,
  onSubmit,
  replaces,
  done,
  isDestructive,
  isDisabled,
  children,
  onSuccess,
  onCancel,
}: FormProps & { onSuccess?: () => void; onCancel?: () => void }) {
  const [guard] = useState(() => replaces);
  // `isPending` changes only with the next render.
  const isSending = useRef(false);
  const mutation = useMutation({
    mutationFn: (values: FormValues) => (guard ? guard(() => onSubmit(values)) : onSubmit(values)),
    onSuccess: () => done && toast(done),
    // A change that failed may have taken effect in part.
    onSettled: () => void refresh(),
  });
  return (
    <AriaForm
      className="stack"
      onSubmit={(event) => {
        event.preventDefault();
        if (isSending.current) return;
        isSending.current = true;
        const onSettled = () => (isSending.current = false);
        mutation.mutate(new FormValues(event.currentTarget), { onSuccess, onSettled });
      }}
    >
      {children}
      {mutation.error && <Failure error={mutation.error} />}
      <div className="row end">
        {onCancel && <Button onPress={onCancel}>{mutation.isPending ? "Close" : "Cancel"}</Button>}
        <Button
          type="submit"
          variant={isDestructive ? "destructive" : "primary"}
          isDisabled={isDisabled}
          isPending={mutation.isPending}
        >
          {submit}
        </Button>
      </div>
    </AriaForm>
  );
}
