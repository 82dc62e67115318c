/** Asks for a token. The node keeps it in a cookie that scripts cannot read. */

import { useEffect, useState } from "preact/hooks";
import { type Api, send } from "../api/client";
import { Logo } from "../app";
import { loadCluster, user } from "../state";
import { Button, Field } from "../ui/controls";
import "../styles/operations.css";

export function SignInPage() {
  const [token, setToken] = useState("");
  const [error, setError] = useState<string>();
  useEffect(() => void (document.title = "Sign in · Campanile"), []);

  const signIn = async () => {
    try {
      user.value = await send<Api["Whoami"]>("POST", "/v1/session", { body: { token: token.trim() } });
      await loadCluster();
    } catch (error) {
      setError((error as Error).message);
    }
  };
  return (
    <main id="main" class="sign-in">
      <form class="card" onSubmit={(event) => event.preventDefault()}>
        <h1>
          <Logo />
          Sign in to Campanile
        </h1>
        {/* Password managers store a token only beside a user name. */}
        <input type="text" name="username" autocomplete="username" value="campanile" readOnly hidden />
        <Field label="Token" error={error}>
          {(ids) => (
            <input
              {...ids}
              type="password"
              name="password"
              autocomplete="current-password"
              placeholder="cmp_…"
              autofocus
              required
              value={token}
              onInput={(event) => {
                setToken(event.currentTarget.value);
                setError(undefined);
              }}
            />
          )}
        </Field>
        <Button kind="primary" type="submit" disabled={token.trim() === ""} action={signIn}>
          Sign in
        </Button>
        <p class="muted">
          An administrator can create a token for you: <code>campanile token create NAME --scope read</code>
        </p>
        <p class="muted">
          In a new cluster, use the admin token. It is in the file <code>admin.token</code> that <code>campanile init</code> has written.
        </p>
      </form>
    </main>
  );
}
