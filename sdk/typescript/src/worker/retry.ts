// Waiting and error classification for the lease thread's loops.
import { setTimeout as sleep } from "node:timers/promises";
import { ApiError } from "../errors.js";

export const RETRY_DELAY_MS = 300;
const RETRY_DELAY_MS_MAX = 5_000;

export function retryDelay(failures: number): number {
  return Math.min(RETRY_DELAY_MS * 2 ** failures, RETRY_DELAY_MS_MAX);
}

/** Sleeps, but returns early when the signal aborts. */
export async function pause(ms: number, signal?: AbortSignal): Promise<void> {
  await sleep(ms, undefined, { signal }).catch(() => undefined);
}

/** Whether repeating the request cannot help. */
export function isPermanent(error: unknown): error is ApiError {
  return error instanceof ApiError && error.status < 500 && error.status !== 408 && error.status !== 429;
}
