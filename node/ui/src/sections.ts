/** The pages, by the task that they belong to. The navigation, the tabs of a page and the palette show them. */

import { computed } from "@preact/signals";
import { parts, path } from "./router";
import { can, isBound } from "./state";

export interface Place {
  /** The address without `#`. */
  path: string;
  title: string;
}

interface Section {
  title: string;
  pages: Place[];
}

/** Returns false if the user's token cannot read what a page shows. */
export function canOpen(page: string): boolean {
  if (page === "/settings") return true;
  return can(page === "/settings/tokens" ? "admin" : "read") && !(page === "/cluster" && isBound());
}

/** Leaves out what the user cannot open. */
export const sections = computed<Section[]>(() => {
  const all: Record<string, Record<string, string>> = {
    Schedules: { "/schedules": "Schedules" },
    Upcoming: { "/upcoming": "Upcoming" },
    Firings: {
      "/firings": "Firings",
      "/missed": "Missed",
      "/dead-letters": "Dead letters",
      "/backfills": "Backfills",
      "/report": "Report",
    },
    Workers: { "/workers": "Workers" },
    Cluster: { "/cluster": "Nodes", "/audit": "Audit", "/verify": "Verify" },
    Settings: {
      "/settings": "General",
      "/settings/maintenance": "Maintenance",
      "/settings/recipients": "Alerts",
      "/settings/secrets": "Secrets",
      "/settings/calendars": "Calendars",
      "/settings/namespaces": "Namespaces",
      "/settings/tokens": "Tokens",
    },
  };
  return Object.entries(all)
    .map(([title, pages]) => ({
      title,
      pages: Object.entries(pages).flatMap(([path, title]) => (canOpen(path) ? { path, title } : [])),
    }))
    .filter(({ pages }) => pages.length > 0);
});

export const currentSection = computed(() => {
  // `/queues` is another address of the page Workers, and the page Schedules lists the incidents.
  const aliases: Record<string, string> = { "/queues": "/workers", "/incidents": "/schedules" };
  const own = `/${parts.value[0]}`;
  const first = aliases[own] ?? own;
  return sections.value.find(({ pages }) => pages.some((page) => page.path === first));
});

/** The pages beside the current one. Empty if it is alone in its section, or shows one schedule or firing. */
export const tabs = computed(() => {
  const pages = currentSection.value?.pages ?? [];
  return pages.length > 1 && pages.some((page) => page.path === path.value) ? pages : [];
});
