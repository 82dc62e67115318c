/** With CAMPANILE_UI_DIST=node/ui/dist, the tests use that build of the dashboard, and need no new build of the program. */

import { join } from "node:path";

export async function serveDist(context) {
  const folder = process.env.CAMPANILE_UI_DIST;
  for (const name of folder ? ["app.js", "app.css"] : [])
    await context.route(`**/${name}`, (route) => route.fulfill({ path: join(folder, name) }));
}
