/**
 * Questions for the search of the manual, each with the sections that answer it. A model wrote the questions from a list of
 * tasks, without having seen the manual, and the answers are model-labelled. If the search misses one, change a heading.
 */
export const QUESTIONS = {
  "prevent overlapping runs of the same job": /running-twice-at-once|#overlapping-firings/,
  "Do missed jobs catch up after the cluster has been down?": /#catch-up-on-missed|#missed-runs-and|missed-job-after/,
  "slack notification on failure": /#get-a-slack-notification|#set-up-alerts/,
  "job timeout": /#how-do-i-set-a-timeout|#set-a-timeout/,
  "How do I pass a password to a job without putting it in the command?": /workers.html#.*password/,
  "pause all jobs during a maintenance window": /#turn-off-all-jobs/,
  "How do I rerun a failed job?": /investigate-a-run.html#(run-it-again|rerun-)/,
  "daylight saving time schedule off by an hour": /one-hour-off|#daylight-saving-time/,
  "How do I replace a dead node in the cluster?": /troubleshooting.html#(swap-a-dead|replace-)/,
  "read-only user": /#give-a-user-read-only/,
  "import crontab": /migrate.html#(move-one|import-a)-crontab|importers.html#crontab/,
  "Can I make one job run only after another one completes?": /job-after-another|#run-one-job-only-after/,
  "skip holidays calendar": /#how-do-i-skip-holidays|#share-a-holiday-calendar|#exclusions-and-calendars/,
  "Where can I see the stdout and logs of a run?": /#where-are-the-logs|#read-the-logs/,
  "verify webhook signature": /webhooks.html#.*signature/,
};

/** Returns the addresses of the first three results. */
export async function search(page, book, question) {
  await page.goto(`${book}?search=${encodeURIComponent(question)}`);
  await page.getByText(/search results? for/).waitFor();
  const links = await page.locator("#mdbook-searchresults a").evaluateAll((all) => all.map((link) => link.href));
  return links.slice(0, 3).map((link) => link.replace(/\?[^#]*/, ""));
}
