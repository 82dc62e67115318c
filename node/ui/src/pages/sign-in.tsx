/** Signs in at the identity provider, or asks for a token. The node keeps the result in cookies that scripts cannot read. */

import { effect, signal } from "@preact/signals";
import { useEffect, useState } from "preact/hooks";
import { type Api, get, renewalFailure, send } from "../api/client";
import { Logo } from "../app";
import { capitalize } from "../format";
import { loadUser, user } from "../state";
import { Button, Field } from "../ui/controls";
import { pageTitle } from "../vitals";
import "../styles/operations.css";

/** The key under which a tab keeps its page while it is at the provider. */
const PAGE = "campanile.page";
/** The time between attempts to renew a session while the provider does not respond. */
const RETRY_MS = 5_000;

/** The parameters with which the provider has sent the browser back. They leave the address and the history at once. */
let callback = takeCallback();

function takeCallback(): Api["CallbackRequest"] | undefined {
  const query = new URLSearchParams(location.search);
  const state = query.get("state");
  if (!state || !(query.has("code") || query.has("error"))) return undefined;
  history.replaceState(null, "", location.pathname);
  const page = sessionStorage.getItem(PAGE);
  sessionStorage.removeItem(PAGE);
  if (page?.startsWith("#")) location.replace(page);
  return {
    state,
    code: query.get("code"),
    error: query.get("error"),
    error_description: query.get("error_description"),
  };
}

/** The token in the link that a test node prints. It leaves the address and the history at once. */
const linkedToken = signal<string | undefined>(undefined);

function takeLinkedToken() {
  const token = /^#token=(.+)/.exec(location.hash)?.[1];
  if (!token) return;
  location.replace("#/schedules");
  linkedToken.value = token;
}

takeLinkedToken();
// Pasting the link into a tab that shows the dashboard does not load the page again.
addEventListener("hashchange", takeLinkedToken);
// If it were kept during a session, the token would undo the next sign-out.
effect(() => {
  if (user.value && linkedToken.value) linkedToken.value = undefined;
});

async function goToProvider() {
  const body = { redirect_uri: location.origin + location.pathname };
  const { url } = await send<Api["Authorization"]>("POST", "/v1/session/authorize", { body });
  sessionStorage.setItem(PAGE, location.hash);
  location.assign(url);
}

async function createSession(path: string, body: unknown) {
  user.value = await send<Api["Whoami"]>("POST", path, { body });
}

export function SignInPage() {
  const [token, setToken] = useState("");
  const [error, setError] = useState<string>();
  // `undefined` until it is known whether there is one.
  const [issuer, setIssuer] = useState<string | null>();
  const [refusal, setRefusal] = useState<string>();
  const refused = (error: Error) => setRefusal(`The sign-in failed: ${error.message}`);

  const linked = linkedToken.value;
  useEffect(() => {
    pageTitle.value = "Sign in";
    const back = callback;
    callback = undefined;
    const findIssuer = () =>
      get<Api["SignInProvider"]>("/v1/session/provider").then(
        ({ issuer }) => setIssuer(issuer ?? null),
        (error) => {
          // This route needs no token, so the node serves only the user who has started it.
          if (error.status === 401) setRefusal(`${capitalize(error.message)}.`);
          setIssuer(null);
        },
      );
    if (back || linked)
      createSession(back ? "/v1/session/callback" : "/v1/session", back ?? { token: linked }).catch((error) => {
        refused(error);
        return findIssuer();
      });
    else void findIssuer();
  }, [linked]);

  const failure = renewalFailure.value;
  const isTemporary = failure !== undefined && failure.status !== 401;
  useEffect(() => {
    const timer = isTemporary ? setInterval(loadUser, RETRY_MS) : undefined;
    return () => clearInterval(timer);
  }, [isTemporary]);

  if (issuer === undefined) return null;
  const notice =
    refusal ??
    (isTemporary
      ? `Your session cannot be renewed now: ${failure.message}`
      : failure && "Your session has ended. Sign in again.");
  const signIn = () => createSession("/v1/session", { token: token.trim() }).catch((error) => setError(error.message));
  return (
    <main id="main" class="sign-in">
      <form class="card" onSubmit={(event) => event.preventDefault()}>
        <h1>
          <Logo />
          Sign in to Campanile
        </h1>
        {notice && (
          <p class="notice failed" role="alert">
            {notice}
          </p>
        )}
        {issuer && (
          <>
            <Button kind="primary" autofocus action={() => goToProvider().catch(refused)}>
              Sign in with {new URL(issuer).hostname}
            </Button>
            <p class="muted">Or use a token of this cluster.</p>
          </>
        )}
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
              autofocus={!issuer}
              required
              value={token}
              onInput={(event) => {
                setToken(event.currentTarget.value);
                setError(undefined);
              }}
            />
          )}
        </Field>
        <Button kind={issuer ? "plain" : "primary"} type="submit" disabled={token.trim() === ""} action={signIn}>
          Sign in
        </Button>
        <p class="muted">
          An administrator can create a token for you: <code>campanile token create NAME --scope read</code>
        </p>
        <p class="muted">
          In a new cluster, use the admin token. <code>campanile init</code> writes it to the file{" "}
          <code>admin.token</code>. The trial image prints a link that signs you in.
        </p>
      </form>
    </main>
  );
}
