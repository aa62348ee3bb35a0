// Recognizes a node that is older than the oldest release with which this SDK works.
//
// Since 0.5.0, a node echoes `MEMBERS_HEADER` in a successful response to an authenticated request, so the normal path
// needs no further request. If a node omits the header, or refuses a request as unknown or invalid before it has sent
// the header, its OpenAPI description has its version. Reading that needs no permission.
import { ApiError } from "./errors.js";

const OLDEST_RELEASE = { major: 0, minor: 5 };
export const MEMBERS_HEADER = "x-escapement-members";
/** Nodes of all releases send this header, and the error page of a proxy does not. */
const NODE_HEADER = "x-correlation-id";
const UNKNOWN_OR_INVALID = [400, 404, 405, 422];
const DESCRIPTION_TIMEOUT_MS = 5_000;

interface Observed {
  method: string;
  path: string;
  status: number;
  hasHeader(name: string): boolean;
}

/** Remembers the nodes that have passed. An older node is checked again, because it may have been upgraded. */
export class ReleaseCheck {
  readonly #passed = new Set<string>();

  /** Throws `ApiError` if the node that has responded is too old. A node whose version cannot be read passes. */
  async check(address: string, { method, path, status, hasHeader }: Observed): Promise<void> {
    // A write that has taken effect is never reported as a failure.
    const mayBeAffected = status < 300 ? method === "GET" : UNKNOWN_OR_INVALID.includes(status);
    if (this.#passed.has(address) || !mayBeAffected || !path.startsWith("/api/") || !hasHeader(NODE_HEADER)) return;

    const version = hasHeader(MEMBERS_HEADER) ? undefined : await versionOf(address);
    if (version && isOlder(version)) {
      const problem = `${address} runs release ${version}, but this SDK needs ${OLDEST_RELEASE.major}.${OLDEST_RELEASE.minor}.0 or later`;
      const remedy = `upgrade the cluster, or use the SDK of release ${version}`;
      throw new ApiError(501, { code: "node_too_old", detail: `${problem}: ${remedy}` });
    }
    this.#passed.add(address);
  }
}

async function versionOf(address: string): Promise<string | undefined> {
  try {
    const signal = AbortSignal.timeout(DESCRIPTION_TIMEOUT_MS);
    const response = await fetch(`${address}/openapi.json`, { signal, redirect: "manual" });
    return String(((await response.json()) as { info: { version: unknown } }).info.version);
  } catch {
    return undefined;
  }
}

function isOlder(version: string): boolean {
  const [major = NaN, minor = NaN] = version.split(".").map(Number);
  return major < OLDEST_RELEASE.major || (major === OLDEST_RELEASE.major && minor < OLDEST_RELEASE.minor);
}
