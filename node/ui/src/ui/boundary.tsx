/** Keeps an error in one component from breaking the rest of the page. */

import type { ComponentChildren } from "preact";
import { useErrorBoundary } from "preact/hooks";
import { Button } from "./controls";

export function Boundary({ children }: { children: ComponentChildren }) {
  const [error, reset] = useErrorBoundary((error) => reportError(error));
  if (!error) return <>{children}</>;
  return (
    <div class="empty" role="alert">
      <p>This part of the page cannot be shown: {String(error)}</p>
      <Button onClick={reset}>Try again</Button>
    </div>
  );
}
