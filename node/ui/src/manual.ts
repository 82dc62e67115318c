/** The section of the manual that explains each page. Every node serves the manual. */

import { computed } from "@preact/signals";
import { parts } from "./router";

/** By the first two parts of the page's address, or else by the first. They are relative, for a proxy with a prefix. */
const SECTIONS: Record<string, string> = {
  schedules: "./docs/guides/manage-schedules.html",
  incidents: "./docs/reference/alerts.html#incidents",
  upcoming: "./docs/guides/manage-schedules.html#see-what-runs-when",
  firings: "./docs/guides/investigate-a-run.html",
  missed: "./docs/guides/investigate-a-run.html#the-job-did-not-run",
  "dead-letters": "./docs/reference/delivery.html#dead-letters",
  backfills: "./docs/guides/investigate-a-run.html#run-a-range-of-past-times",
  report: "./docs/guides/health.html#see-how-last-week-went",
  workers: "./docs/guides/workers.html",
  queues: "./docs/guides/workers.html#limit-a-queue",
  cluster: "./docs/operations/troubleshooting.html",
  audit: "./docs/guides/investigate-a-run.html#see-who-changed-something",
  verify: "./docs/guides/investigate-a-run.html#verify-that-no-run-is-missing",
  "settings/maintenance": "./docs/guides/manage-schedules.html#turn-off-all-jobs-for-a-maintenance-window",
  "settings/recipients": "./docs/guides/health.html#set-up-alerts",
  "settings/secrets": "./docs/guides/workers.html#where-to-put-a-password-or-an-api-key",
  "settings/calendars": "./docs/reference/schedules.html#share-a-holiday-calendar",
  "settings/namespaces": "./docs/reference/quotas.html",
  "settings/tokens": "./docs/operations/security.html#give-each-user-a-token",
};

export const manualHref = computed(() => {
  const [page = "", tab] = parts.value;
  return SECTIONS[`${page}/${tab}`] ?? SECTIONS[page] ?? "./docs/";
});
