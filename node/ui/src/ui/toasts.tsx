/** Short messages about the result of an action. Errors stay until they are closed, or another page opens. */

import { signal } from "@preact/signals";
import { useEffect, useRef } from "preact/hooks";
import { Button } from "./controls";

interface Toast {
  id: number;
  text: string;
  kind: "info" | "error";
  /** The address of what the message is about, as from `href`. */
  link?: string;
}

const toasts = signal<Toast[]>([]);
const SHOWN_MS = 4_000;
let given = 0;

const remove = (id: number) => (toasts.value = toasts.value.filter((toast) => toast.id !== id));

addEventListener("hashchange", () => (toasts.value = toasts.value.filter(({ kind }) => kind === "info")));

export function toast(text: string, kind: Toast["kind"] = "info", link?: string): void {
  const id = ++given;
  toasts.value = [...toasts.value.slice(-3), { id, text, kind, link }];
  if (kind === "info") setTimeout(remove, SHOWN_MS, id);
}

export function Toasts() {
  const root = useRef<HTMLDivElement>(null);
  // A popover that opens last is above an open dialog.
  useEffect(() => {
    root.current?.hidePopover();
    root.current?.showPopover();
  }, [toasts.value]);
  return (
    <div ref={root} popover="manual" class="toasts" role="status" aria-live="polite">
      {toasts.value.map(({ id, text, kind, link }) => (
        <div key={id} class={`toast ${kind}`}>
          <span>
            {text} {link && <a href={link}>Show</a>}
          </span>
          <Button kind="quiet" icon="close" label="Close" onClick={() => remove(id)} />
        </div>
      ))}
    </div>
  );
}
