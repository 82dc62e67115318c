/** All tests of the dashboard. They share one cluster, so they are in one process, and those that stop nodes come last. */

import "./pages.js";
import "./tasks.js";
import "./editor.js";
import "./teams.js";
import "./access.js";
import "./actions.js";
import "./waiting.js";
import "./workers.js";
import "./timers.js";
import "./health.js";
import "./incidents.js";
import "./report.js";
import "./holds.js";
import "./conflicts.js";
import "./safeguards.js";
import "./input.js";
import "./selections.js";
import "./facts.js";
import "./manual.js";
import "./random-forms.js";
import "./agreement.js";
import "./permissions.js";
import "./failures.js";
