import { keepPreviousData, useQuery } from "@tanstack/react-query";
import { Children, useId, useState } from "react";
import { admin, type Schemas, unwrap } from "../api/admin";
import { useDebounced } from "../lib/useDebounced";
import { Button } from "../ui/Button";
import { Failure } from "../ui/states";
import { Badge, Notice, Prose } from "../ui/status";
import { indent } from "./indent";

type Validation = Schemas["ValidatePolicy"];

export const validatePolicy = (body: Validation) => unwrap(admin.POST("/admin/v1/policy/validate", { body }));

type Props = Omit<Validation, "document"> & { initial: string; value?: string; onChange?: (text: string) => void };

/** The field `document`. The server's own parser checks it while the user types. */
export function PolicyEditor({ initial, kind, bucket, value, onChange }: Props) {
  const id = useId();
  const [typed, setTyped] = useState(initial);
  const [text, setText] = [value ?? typed, onChange ?? setTyped];
  const document = useDebounced(text);
  const check = useQuery({
    queryKey: ["validate", kind, bucket, document],
    queryFn: () => (document.trim() ? validatePolicy({ kind, bucket, document }) : null),
    placeholderData: keepPreviousData,
  });
  const { errors = [], warnings = [], is_public } = check.data ?? {};
  const marks = [
    ...errors.map((error) => ({ ...error, tone: "bad" as const })),
    ...warnings.map((warning) => ({ ...warning, tone: "warn" as const })),
  ];
  const isValid = check.data && errors.length === 0 && document === text && !check.isPlaceholderData;
  return (
    <div className="stack tight">
      <div className="row">
        <label className="grow" htmlFor={id}>
          {kind === "trust" ? "Trust policy" : "Policy document"}
        </label>
        {isValid && <Badge tone="good">Valid</Badge>}
        <Button onPress={() => setText(indent(text))}>Format</Button>
      </div>
      <div className="editor" data-unsaved={text !== initial || undefined}>
        <div>
          {/* An invisible copy wraps like the text above it, and carries the line numbers and marks. */}
          <div aria-hidden>
            {Children.map(text.split("\n"), (line, index) => (
              <div className="editor-line" data-tone={marks.find((mark) => mark.line === index + 1)?.tone}>
                <span>{line}</span>
              </div>
            ))}
          </div>
          <textarea
            id={id}
            name="document"
            spellCheck={false}
            autoCapitalize="none"
            aria-invalid={errors.length > 0}
            aria-describedby={`${id}-marks`}
            value={text}
            onChange={(event) => setText(event.target.value)}
          />
        </div>
      </div>
      <div id={`${id}-marks`} className="stack tight" aria-live="polite">
        {marks.map(({ tone, line, column, message }) => (
          <Notice key={`${line}:${column}:${message}`} tone={tone}>
            <p>
              <strong>
                Line {line}, column {column}:
              </strong>{" "}
              <Prose text={message} />
            </p>
          </Notice>
        ))}
        {is_public && text !== initial && <Notice tone="warn">This policy gives access to everyone.</Notice>}
        {check.error && <Failure error={check.error} />}
      </div>
    </div>
  );
}
