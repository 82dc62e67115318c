// The styles of the pages come after these, so that they can override them.
import "./styles/base.css";
import "./styles/components.css";
import "./styles/shell.css";
import { render } from "preact";
import { App } from "./app";
import { zoneLabel } from "./format";
import { start } from "./state";
import { watch } from "./vitals";

start();
watch();
render(<App />, document.getElementById("app")!);
// The first format of a time is slow. It is created while the first requests are on their way.
setTimeout(() => zoneLabel());
