// Verifies requests from the cluster: the ID token of a call, and the signature of a notification.
import { createHmac, timingSafeEqual } from "node:crypto";
import type { JWTVerifyGetKey } from "jose";
import { ConnectionError, VerificationError } from "./errors.js";
import { rejectUnknown } from "./options.js";

const TOKEN_CLOCK_TOLERANCE_SECONDS = 30;
const SIGNATURE_TOLERANCE_SECONDS = 300;

export interface IdTokenOptions {
  /** The cluster's `public_url`, or the URLs of all nodes if it has none. Keys are fetched only from these. */
  issuer: string | readonly string[];
  /** The audience in `{{id_token:AUDIENCE}}`. */
  audience: string;
  /** Required, because every tenant of a cluster can obtain a token for any audience. */
  tenant: string;
}

export interface IdTokenClaims {
  iss: string;
  aud: string;
  /** The task's owner. */
  sub: string;
  tenant: string;
  iat: number;
  exp: number;
  jti: string;
  task_id: string;
  execution_id: string;
  /** Grows with every attempt. */
  fencing_token: number;
  requested_by: string | null;
  /** The owner's permissions, if the owner is an API key. */
  permissions: string[] | null;
}

const keySets = new Map<string, JWTVerifyGetKey>();

/**
 * Verifies an ID token, with or without `Bearer `, and returns its claims. Keys are cached.
 *
 * @example await verifyIdToken(request.headers.authorization, { issuer, audience: "billing", tenant: "acme" });
 * @throws VerificationError if the token is not valid.
 * @throws ConnectionError if the issuer's keys cannot be fetched. A retry may succeed.
 */
export async function verifyIdToken(
  token: string | null | undefined,
  { issuer, audience, tenant, ...rest }: IdTokenOptions,
): Promise<IdTokenClaims> {
  rejectUnknown(rest);
  if (!issuer || !audience || !tenant) throw new TypeError("issuer, audience and tenant are required");
  if (!token) throw new VerificationError("the ID token is missing");
  const { createRemoteJWKSet, decodeJwt, errors, jwtVerify } = await import("jose");
  const jwt = token.replace(/^Bearer +/i, "");
  const trusted = [issuer].flat().map((url) => url.replace(/\/$/, ""));
  const getKey: JWTVerifyGetKey = async (header, input) => {
    const url = String(decodeJwt(jwt).iss).replace(/\/$/, "");
    if (!trusted.includes(url)) throw new VerificationError("the ID token is from another issuer");
    const keys = keySets.get(url) ?? createRemoteJWKSet(new URL(`${url}/.well-known/jwks.json`));
    keySets.set(url, keys);
    try {
      return await keys(header, input);
    } catch (cause) {
      if (cause instanceof errors.JWKSNoMatchingKey || cause instanceof errors.JWKSMultipleMatchingKeys) throw cause;
      throw new ConnectionError(`cannot fetch the keys of ${url}: ${String(cause)}`, { cause });
    }
  };
  try {
    const { payload } = await jwtVerify<IdTokenClaims>(jwt, getKey, {
      audience,
      algorithms: ["EdDSA"],
      clockTolerance: TOKEN_CLOCK_TOLERANCE_SECONDS,
      requiredClaims: ["exp", "sub", "task_id", "execution_id", "fencing_token"],
    });
    if (payload.tenant !== tenant) throw new VerificationError("the ID token is from another tenant");
    return payload;
  } catch (cause) {
    if (!(cause instanceof errors.JOSEError)) throw cause;
    throw new VerificationError(`the ID token is not valid: ${cause.message}`, { cause });
  }
}

/** The CloudEvent that a `webhook` channel sends. */
export interface NotificationEvent {
  /** Stays the same when the message is sent again. */
  id: string;
  source: string;
  type: string;
  time: string;
  subject?: string;
  data: Record<string, unknown>;
}

/**
 * Verifies the Standard Webhooks signature of a notification, and returns its event.
 *
 * @example const event = verifyNotification(await request.text(), request.headers, secret);
 * @throws VerificationError if the signature is wrong, or its time is more than five minutes from now.
 */
export function verifyNotification(
  body: string | Uint8Array,
  headers: Headers | Record<string, string | string[] | undefined>,
  secret: string,
): NotificationEvent {
  const key = signingKey(secret);
  if (key.length === 0) throw new TypeError("secret is required");
  if (typeof body !== "string" && !(body instanceof Uint8Array)) throw new TypeError("body must be the unparsed body");
  const entries = headers instanceof Headers ? [...headers] : Object.entries(headers);
  const header = (name: string) => {
    const value = entries.find(([candidate]) => candidate.toLowerCase() === name)?.[1];
    if (!value) throw new VerificationError(`the header ${name} is missing`);
    return [value].flat().join(" ");
  };
  const timestamp = header("webhook-timestamp");
  const prefix = `${header("webhook-id")}.${timestamp}.`;
  const signatures = header("webhook-signature").split(" ").map((signature) => Buffer.from(signature));
  const expected = Buffer.from(`v1,${createHmac("sha256", key).update(prefix).update(body).digest("base64")}`);
  if (!signatures.some((signature) => signature.length === expected.length && timingSafeEqual(signature, expected))) {
    throw new VerificationError("webhook-signature does not match the body and the secret");
  }
  const isRecent = Math.abs(Date.now() / 1_000 - Number(timestamp)) <= SIGNATURE_TOLERANCE_SECONDS;
  if (!isRecent) throw new VerificationError(`webhook-timestamp is over ${SIGNATURE_TOLERANCE_SECONDS} s from now`);
  return JSON.parse(Buffer.from(body).toString()) as NotificationEvent;
}

/** Like the node: Base64 is decoded, with or without padding, and other text is used as it is. */
function signingKey(secret = ""): Buffer {
  const encoded = secret.replace(/^whsec_/, "");
  const decoded = Buffer.from(encoded, "base64");
  const canonical = decoded.toString("base64");
  return [canonical, canonical.replace(/=+$/, "")].includes(encoded) ? decoded : Buffer.from(secret);
}
