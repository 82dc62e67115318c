/** Dialogs and menus. They use the elements of the browser, which handle the focus, the Escape key and the top layer. */

import type { ComponentChildren } from "preact";
import { useEffect, useId, useLayoutEffect, useRef, useState } from "preact/hooks";
import { recoverFocus } from "../focus";
import type { Scope } from "../state";
import { Boundary } from "./boundary";
import { Button, ErrorSink } from "./controls";
import type { IconName } from "./icons";

interface DialogProps {
  title: string;
  onClose: () => void;
  /** `side` opens at the right edge with the full height, for forms. `top` stays in place while its height changes. */
  kind?: "center" | "side" | "top";
  children: ComponentChildren;
}

export function Dialog({ title, onClose, kind = "center", children }: DialogProps) {
  const dialog = useRef<HTMLDialogElement>(null);
  const id = useId();
  const [error, setError] = useState("");
  // Takes the focus before the next key. A plain effect waits for a frame, and keys would go to the page until then.
  useLayoutEffect(() => {
    const opener = document.activeElement;
    dialog.current?.showModal();
    dialog.current?.querySelector<HTMLElement>("input:not([type=radio], [type=checkbox]), textarea")?.focus();
    // The browser returns the focus only from a dialog that closes, and not from one that is removed.
    return () => queueMicrotask(() => recoverFocus(opener));
  }, []);
  // A click beside the dialog closes only the palette, because the others have input that would be lost.
  return (
    <dialog ref={dialog} class={`dialog ${kind}`} aria-labelledby={id} onClose={onClose} onPointerDown={(event) => kind === "top" && event.target === dialog.current && dialog.current?.close()}>
      <div class="dialog-content">
        <header>
          <h2 id={id}>{title}</h2>
          <Button kind="quiet" icon="close" label="Close" onClick={() => dialog.current?.close()} />
          {error && (
            <p class="notice failed" role="alert">
              {error}
            </p>
          )}
        </header>
        <ErrorSink.Provider value={setError}><Boundary>{children}</Boundary></ErrorSink.Provider>
      </div>
    </dialog>
  );
}

export interface MenuItem {
  label: string;
  icon?: IconName;
  danger?: boolean;
  disabled?: boolean;
  /** The scope that the action needs. */
  needs?: Scope;
  onSelect: () => unknown;
}

/** A button that opens a list of actions. The arrow keys move in it. */
export function Menu({ label, icon = "more", items, children }: { label: string; icon?: IconName; items: MenuItem[]; children?: ComponentChildren }) {
  const [isOpen, setOpen] = useState(false);
  const root = useRef<HTMLDivElement>(null);
  const list = useRef<HTMLDivElement>(null);
  useEffect(() => {
    if (!isOpen) return;
    open(root.current!, list.current!);
    const buttons = () => [...(root.current?.querySelectorAll<HTMLButtonElement>("[role=menuitem]:not(:disabled)") ?? [])];
    buttons()[0]?.focus();
    const onPointer = (event: Event) => root.current?.contains(event.target as Node) || setOpen(false);
    const onKey = (event: KeyboardEvent) => {
      const step = { ArrowDown: 1, ArrowUp: -1 }[event.key];
      if (event.key === "Escape" || event.key === "Tab") {
        setOpen(false);
        root.current?.querySelector("button")?.focus();
      } else if (step) {
        event.preventDefault();
        const all = buttons();
        const place = all.indexOf(document.activeElement as HTMLButtonElement);
        all[(place + step + all.length) % all.length]?.focus();
      }
    };
    const onScroll = () => setOpen(false);
    addEventListener("pointerdown", onPointer);
    addEventListener("keydown", onKey);
    addEventListener("scroll", onScroll, true);
    return () => {
      removeEventListener("scroll", onScroll, true);
      removeEventListener("pointerdown", onPointer);
      removeEventListener("keydown", onKey);
    };
  }, [isOpen]);
  return (
    <div class="menu" ref={root}>
      <Button kind={children ? "plain" : "quiet"} icon={icon} label={label} aria-haspopup="menu" aria-expanded={isOpen} onClick={() => setOpen(!isOpen)}>
        {children}
      </Button>
      {isOpen && (
        <div ref={list} popover="manual" role="menu" aria-label={label}>
          {items.map((item) => (
            <Button
              key={item.label}
              kind="quiet"
              class={item.danger ? "danger-text" : ""}
              icon={item.icon}
              role="menuitem"
              disabled={item.disabled}
              needs={item.needs}
              action={async () => {
                root.current?.querySelector("button")?.focus({ preventScroll: true });
                setOpen(false);
                await item.onSelect();
              }}
            >
              {item.label}
            </Button>
          ))}
        </div>
      )}
    </div>
  );
}

/** Shows a menu below its button, or above it if there is no space. A popover is never cut off by a table around it. */
function open(button: HTMLElement, list: HTMLElement) {
  list.showPopover();
  const { top, bottom, right } = button.getBoundingClientRect();
  const { offsetHeight: height, offsetWidth: width } = list;
  list.style.top = `${bottom + 4 + height > innerHeight ? Math.max(4, top - 4 - height) : bottom + 4}px`;
  list.style.left = `${Math.max(4, right - width)}px`;
}
