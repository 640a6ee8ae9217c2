import { type ComponentProps, useId } from "react";
import { FieldError, Input, Label, Text, TextField, type TextFieldProps } from "react-aria-components";

interface Labelled {
  label: string;
  hint?: string;
}

export function Field({
  label,
  hint,
  placeholder,
  min,
  suggestions,
  ...props
}: Labelled & TextFieldProps & { placeholder?: string; min?: number; suggestions?: string[] }) {
  const list = useId();
  return (
    <TextField className="field" autoComplete="off" spellCheck="false" {...props}>
      <Label>{label}</Label>
      <Input className="input" autoCapitalize="none" placeholder={placeholder} min={min} list={suggestions && list} />
      {suggestions && (
        <datalist id={list}>
          {suggestions.map((value) => (
            <option key={value} value={value} />
          ))}
        </datalist>
      )}
      {hint && (
        <Text slot="description" elementType="small">
          {hint}
        </Text>
      )}
      <FieldError className="field-error" />
    </TextField>
  );
}

export type Option = string | [value: string, label: string];

export function Select({
  label,
  hint,
  options,
  ...props
}: Labelled & ComponentProps<"select"> & { options: Option[] }) {
  const id = useId();
  return (
    <div className="field">
      <label htmlFor={id}>{label}</label>
      <select id={id} className="input" aria-describedby={hint && `${id}-hint`} {...props}>
        {options.map((option) => {
          const [value, text] = typeof option === "string" ? [option, option] : option;
          return (
            <option key={value} value={value}>
              {text}
            </option>
          );
        })}
      </select>
      {hint && <small id={`${id}-hint`}>{hint}</small>}
    </div>
  );
}

export function Checkbox({ label, hint, ...props }: Labelled & ComponentProps<"input">) {
  return (
    <label className="checkbox">
      <input type="checkbox" {...props} />
      <span>
        {label}
        {hint && <small>{hint}</small>}
      </span>
    </label>
  );
}

export function Search({ label, value, onChange }: { label: string; value: string; onChange: (text: string) => void }) {
  return (
    <input
      className="input"
      type="search"
      autoCapitalize="none"
      aria-label={label}
      placeholder={label}
      value={value}
      onChange={(event) => onChange(event.target.value)}
    />
  );
}

/** Keeps a form from being sent until the user has typed `word`. */
export function TypeToConfirm({ word }: { word: string }) {
  return (
    <Field
      label={`Type “${word}” to confirm`}
      validate={(text) => (text.trim() === word ? null : "The text does not match.")}
    />
  );
}
