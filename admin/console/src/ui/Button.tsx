import { Ellipsis, type LucideIcon } from "lucide-react";
import type { MouseEvent, ReactNode } from "react";
import {
  Button as AriaButton,
  type ButtonProps,
  Menu,
  MenuItem,
  MenuTrigger,
  Popover,
  Tooltip,
  TooltipTrigger,
} from "react-aria-components";

interface Props extends ButtonProps {
  /** `danger` leads to a confirmation; `destructive` confirms. */
  variant?: "primary" | "danger" | "destructive";
  icon?: LucideIcon;
  children: ReactNode;
}

/** The second half of a double click would repeat an action that has ended already, or press a button of the next dialog. */
function ignoreRepeat(event: MouseEvent) {
  if (event.detail < 2 || !event.currentTarget.closest("form, .modal")) return;
  event.preventDefault();
  event.stopPropagation();
}

export function Button({ variant, icon: Icon, children, isPending, onPress, ...props }: Props) {
  // React Aria's own pending state leaves a dangling label behind when its dialog closes.
  return (
    <AriaButton
      className={`button ${variant ?? ""}`}
      aria-disabled={isPending}
      onClickCapture={ignoreRepeat}
      onPress={isPending ? undefined : onPress}
      {...props}
    >
      {Icon && <Icon />}
      {children}
    </AriaButton>
  );
}

export function IconButton({ icon: Icon, label, ...props }: ButtonProps & { icon: LucideIcon; label: string }) {
  return (
    <TooltipTrigger delay={500}>
      <AriaButton className="button icon" aria-label={label} {...props}>
        <Icon />
      </AriaButton>
      <Tooltip className="tooltip" offset={4}>
        {label}
      </Tooltip>
    </TooltipTrigger>
  );
}

/** Actions by their labels. Those that are `false` are left out. */
export type MenuActions = Record<string, false | (() => void)>;

export function ActionMenu({ label, actions }: { label: string; actions: MenuActions }) {
  if (!Object.values(actions).some(Boolean)) return null;
  return (
    <MenuTrigger>
      <AriaButton className="button icon" aria-label={label}>
        <Ellipsis />
      </AriaButton>
      <Popover className="menu" placement="bottom end">
        <Menu>
          {Object.entries(actions).map(
            ([name, run]) =>
              run && (
                <MenuItem key={name} onAction={run}>
                  {name}
                </MenuItem>
              ),
          )}
        </Menu>
      </Popover>
    </MenuTrigger>
  );
}
