// Attributes writes to the standard streams, which include `console`, to the job that makes them.
import { AsyncLocalStorage } from "node:async_hooks";
import type { JobOutput } from "./output.js";

export const currentJob = new AsyncLocalStorage<{ job: number; traceparent: string; output: Pick<JobOutput, "write"> | undefined }>();

let isInstalled = false;

/** The wrappers stay for the life of the process, because other libraries may have wrapped them in turn. */
export function captureStandardStreams(): void {
  if (isInstalled) return;
  isInstalled = true;
  for (const name of ["stdout", "stderr"] as const) {
    const stream = process[name];
    const write = stream.write;
    stream.write = (chunk: string | Uint8Array, ...rest: unknown[]): boolean => {
      currentJob.getStore()?.output?.write(name, chunk);
      return Reflect.apply(write, stream, [chunk, ...rest]);
    };
  }
}
