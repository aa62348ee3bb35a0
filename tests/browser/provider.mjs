// An OpenID Connect provider on loopback: `oidc-provider`, with a login that needs no input.
import { generateKeyPairSync } from "node:crypto";
import { once } from "node:events";
import { createServer } from "node:http";
import Provider from "oidc-provider";

export const CLIENT = { id: "escapement-test", secret: "a secret: with +, % and &" };

/**
 * Starts the provider. It signs in `user`, or denies access if there is none, and records how the client
 * identified itself in `tokenRequests`. Only `sub` is in its ID tokens; the rest comes from userinfo.
 */
export async function startProvider(redirectUrl) {
  const server = createServer().listen(0, "127.0.0.1");
  await once(server, "listening");
  const issuer = `http://127.0.0.1:${server.address().port}`;
  const state = { issuer, user: undefined, userinfoSubject: undefined, tokenRequests: [], stop: () => server.close().closeAllConnections() };
  const key = generateKeyPairSync("rsa", { modulusLength: 2048 }).privateKey.export({ format: "jwk" });
  const provider = new Provider(issuer, {
    clients: [{ client_id: CLIENT.id, client_secret: CLIENT.secret, redirect_uris: [redirectUrl] }],
    jwks: { keys: [key] },
    cookies: { keys: ["a key for the provider's cookies"] },
    claims: { email: ["email"], groups: ["groups"] },
    ttl: { AccessToken: 60, Grant: 60, IdToken: 60, Interaction: 60, Session: 60 },
    findAccount: (_, sub) => ({ accountId: sub, claims: () => state.user }),
    // The built-in login and error pages load fonts from the internet.
    features: { devInteractions: { enabled: false } },
    renderError: (context, error) => { context.body = JSON.stringify(error); },
  });
  provider.use(async (context, next) => {
    await next();
    if (context.oidc?.route === "token") state.tokenRequests.push({ header: context.get("authorization"), body: context.oidc.body });
    if (context.oidc?.route === "userinfo" && state.userinfoSubject) context.body.sub = state.userinfoSubject;
  });
  const logIn = async (request, response) => {
    if (!state.user) return { error: "access_denied", error_description: "You are <not> assigned to this application" };
    const { params } = await provider.interactionDetails(request, response);
    const grant = new provider.Grant({ accountId: state.user.sub, clientId: CLIENT.id });
    grant.addOIDCScope(params.scope);
    return { login: { accountId: state.user.sub }, consent: { grantId: await grant.save() } };
  };
  const handle = provider.callback();
  server.on("request", async (request, response) => {
    if (!request.url.startsWith("/interaction/")) return handle(request, response);
    return provider.interactionFinished(request, response, await logIn(request, response));
  });
  return state;
}
