/** Keys that work on every page. `?` shows them. */

import { useLayoutEffect, useState } from "preact/hooks";
import { go } from "../router";
import { Dialog } from "./overlays";

const PAGES: Record<string, string> = { s: "schedules", u: "upcoming", f: "firings", m: "missed", d: "dead-letters", r: "report", w: "workers", q: "workers", c: "cluster", a: "audit" };

const HELP: [string, string][] = [
  ["Ctrl K", "Go to a schedule, page or timer"],
  ["/", "Search"],
  ["j  k", "Next and previous row"],
  ["Enter", "Open the row"],
  ["x", "Select the schedule"],
  ["n", "New schedule"],
  ["g then s", "Schedules"],
  ["g then u", "Upcoming"],
  ["g then f", "Firings"],
  ["g then m", "Missed"],
  ["g then d", "Dead letters"],
  ["g then r", "Report"],
  ["g then w", "Workers"],
  ["g then c", "Cluster"],
  ["g then a", "Audit"],
  ["Esc", "Close"],
  ["?", "This list"],
];

/** Elements with `data-row` are rows: `j` and `k` move the focus between them. */
function moveFocus(step: number) {
  const rows = [...document.querySelectorAll<HTMLElement>("[data-row]")];
  const place = rows.findIndex((row) => (row.closest("[role=row], .attention li") ?? row).contains(document.activeElement));
  rows[Math.min(rows.length - 1, Math.max(0, place + step))]?.focus();
}

export function Shortcuts() {
  const [isOpen, setOpen] = useState(false);
  useLayoutEffect(() => {
    let isGoing = false;
    const onKey = (event: KeyboardEvent) => {
      const target = event.target as HTMLElement;
      if (event.ctrlKey || event.metaKey || event.altKey || target.closest("input, textarea, select, dialog[open]")) return;
      const page = PAGES[event.key];
      const marked = document.querySelector<HTMLElement>(`[data-shortcut="${CSS.escape(event.key)}"]`);
      if (isGoing && page) go([page]);
      else if (event.key === "?") setOpen(true);
      else if (event.key === "j" || event.key === "k") moveFocus(event.key === "j" ? 1 : -1);
      else if (marked instanceof HTMLInputElement) marked.focus();
      else if (marked) marked.click();
      else {
        isGoing = event.key === "g";
        return;
      }
      isGoing = false;
      event.preventDefault();
    };
    addEventListener("keydown", onKey);
    return () => removeEventListener("keydown", onKey);
  }, []);
  if (!isOpen) return null;
  return (
    <Dialog title="Keyboard shortcuts" onClose={() => setOpen(false)}>
      <dl class="shortcuts">
        {HELP.map(([keys, text]) => (
          <div key={keys}>
            <dt>
              <kbd>{keys}</kbd>
            </dt>
            <dd>{text}</dd>
          </div>
        ))}
      </dl>
    </Dialog>
  );
}
