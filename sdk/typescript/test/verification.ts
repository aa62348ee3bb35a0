import assert from "node:assert/strict";
import { createHmac } from "node:crypto";
import type { IncomingHttpHeaders } from "node:http";
import { it, type TestContext } from "node:test";
import { unwrap, VerificationError, verifyIdToken, verifyNotification } from "@escapement/sdk";
import { exportJWK, generateKeyPair, SignJWT } from "jose";
import { addresses, client, MANUAL, serve, until } from "./harness.js";

async function receiver(t: TestContext) {
  const requests: { headers: IncomingHttpHeaders; body: string }[] = [];
  const url = await serve(t, ({ headers }, response, body) => {
    requests.push({ headers, body });
    response.end();
  });
  return { url, next: () => until(() => requests.shift()) };
}

export function verificationTests() {
  it("the ID token of a call is valid only for its issuer, audience and tenant", async (t) => {
    const { url, next } = await receiver(t);
    const action = { type: "http", url, headers: { Authorization: "Bearer {{id_token:billing}}" } } as const;
    const { id } = await unwrap(client.POST("/api/scheduled-tasks", { body: { ...MANUAL, name: "call", action } }));
    const run = await unwrap(client.POST("/api/scheduled-tasks/{id}/run", { params: { path: { id } } }));
    const { headers } = await next();
    const options = { issuer: addresses, audience: "billing", tenant: "acme" };
    const claims = await verifyIdToken(headers.authorization, options);
    assert.deepEqual([claims.sub, claims.execution_id], ["ada", run.id]);
    assert.equal(claims.fencing_token, Number(headers["escapement-fencing-token"]));

    for (const wrong of [{ issuer: url }, { audience: "mail" }, { tenant: "other" }]) {
      await assert.rejects(verifyIdToken(headers.authorization, { ...options, ...wrong }), VerificationError);
    }
    const payload = Buffer.from(JSON.stringify({ ...claims, sub: "bob" })).toString("base64url");
    for (const token of [undefined, "text", headers.authorization?.replace(/\..*\./, `.${payload}.`)]) {
      await assert.rejects(verifyIdToken(token, options), VerificationError);
    }
  });

  it("an expired ID token is told apart from unavailable keys", async (t) => {
    const { publicKey, privateKey } = await generateKeyPair("EdDSA");
    const bodies = ["down", JSON.stringify({ keys: [await exportJWK(publicKey)] })];
    const iss = await serve(t, (_, response) => response.end(bodies.shift()));
    const claims = { iss, aud: "a", tenant: "t", sub: "s", task_id: "1", execution_id: "1", fencing_token: 1, exp: 1 };
    const token = await new SignJWT(claims).setProtectedHeader({ alg: "EdDSA" }).sign(privateKey);
    const options = { issuer: iss, audience: "a", tenant: "t" };
    await assert.rejects(verifyIdToken(token, options), /ConnectionError/);
    await assert.rejects(verifyIdToken(token, options), /VerificationError.*"exp"/);
  });

  for (const [name, secret] of Object.entries({ base64: `whsec_${btoa("a fake secret")}`, raw: "a fake secret" })) {
    it(`a notification is verified with a ${name} secret`, async (t) => {
      const { url, next } = await receiver(t);
      const params = { path: { name } };
      const channel = { type: "webhook", url, secret } as const;
      await unwrap(client.PUT("/api/notifications/{name}", { params, body: { channel } }));
      await unwrap(client.POST("/api/notifications/{name}/test", { params }));
      await unwrap(client.DELETE("/api/notifications/{name}", { params }));
      const { headers, body } = await next();
      assert.equal(verifyNotification(body, headers, secret).source, `/tenants/acme/notifications/${name}`);
      assert.throws(() => verifyNotification(`${body} `, headers, secret), /does not match/);
      assert.throws(() => verifyNotification(body, headers, "another"), /does not match/);
      assert.throws(() => verifyNotification(body, {}, secret), /is missing/);
    });
  }

  it("a secret in unpadded Base64 is decoded, and its signature is found among several", () => {
    const [secret, timestamp] = [`whsec_${btoa("a fake secret").replaceAll("=", "")}`, `${Math.floor(Date.now() / 1_000)}`];
    const signature = `v1,other v1,${createHmac("sha256", "a fake secret").update(`a.${timestamp}.{}`).digest("base64")}`;
    verifyNotification("{}", { "webhook-id": "a", "webhook-timestamp": timestamp, "webhook-signature": signature }, secret);
  });

  it("an old notification is rejected", () => {
    const signature = createHmac("sha256", "a secret").update("a.1.{}").digest("base64");
    const headers = new Headers({ "webhook-id": "a", "webhook-timestamp": "1", "webhook-signature": `v1,${signature}` });
    assert.throws(() => verifyNotification("{}", headers, "a secret"), /webhook-timestamp is over/);
  });
}
