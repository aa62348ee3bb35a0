// Sends a request through the dispatcher beneath Node's `fetch`. Unlike `node:http`, that keeps the proxy and the TLS
// settings that an application has given `fetch`.
import { ConnectionError } from "./errors.js";
import type { Outgoing, Reply } from "./transport.js";

/** All copies of undici share the dispatcher under this key, whose number is the version of its interface. */
const DISPATCHER = Symbol.for("undici.globalDispatcher.1");
/** Frameworks and mocks replace `fetch`, and must then see every request. */
const BUILT_IN_FETCH = /undici/i.test(String(globalThis.fetch)) ? fetch : undefined;

export function canDispatch(): boolean {
  return globalThis.fetch === BUILT_IN_FETCH && DISPATCHER in globalThis;
}

export function dispatch(url: string, { method, headers, body }: Outgoing, timeoutMs: number): Promise<Reply | ConnectionError> {
  return new Promise((resolve) => {
    const chunks: Buffer[] = [];
    let response: Reply["response"];
    let abort: ((error: Error) => void) | undefined;
    let timeout: Error | undefined;

    const settle = (outcome: Reply | ConnectionError) => {
      clearTimeout(timer);
      resolve(outcome);
    };
    const onError = (cause: unknown) => settle(new ConnectionError(`${method} ${url} failed: ${String(cause)}`, { cause }));
    const timer = setTimeout(() => {
      timeout = new Error(`no response within ${timeoutMs} ms`);
      onError(timeout);
      abort?.(timeout);
    }, timeoutMs);

    const handler = {
      onConnect(abortRequest: (error: Error) => void) {
        abort = abortRequest;
        if (timeout) abort(timeout);
      },
      onHeaders(status: number, namesAndValues: Buffer[], _resume: unknown, statusText: string) {
        const get = (name: string) => headerOf(namesAndValues, name);
        const text = async () => Buffer.concat(chunks).toString();
        response = { ok: status >= 200 && status < 300, status, statusText, headers: { get }, text };
        return true;
      },
      onData(chunk: Buffer) {
        chunks.push(chunk);
        return true;
      },
      onComplete: () => settle({ response }),
      onError,
    };
    const { origin, pathname } = new URL(url);
    Reflect.get(globalThis, DISPATCHER).dispatch({ origin, path: pathname, method, headers, body }, handler);
  });
}

function headerOf(namesAndValues: Buffer[], name: string): string | null {
  const position = namesAndValues.findIndex((part, index) => index % 2 === 0 && String(part).toLowerCase() === name);
  return position < 0 ? null : String(namesAndValues[position + 1]);
}
