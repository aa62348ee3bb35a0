// The reports and artifacts of an attempt, which are sent with its completion.
import { randomUUID } from "node:crypto";
import { readFileSync, statSync } from "node:fs";
import { basename } from "node:path";

const FILES_MAX = 499;
/** A request may have 64 MiB. The rest is for the completion and the headers of the parts. */
const CONTENT_BYTES_MAX = 63 * 1024 * 1024;
const NAME_BYTES_MAX = 1024;
/** The log lists an attempt's files in 56 KiB, including the node's own. Each takes its name and a fixed size. */
const LIST_BYTES_MAX = 55 * 1024;
const LIST_ENTRY_BYTES = 48;

/** The path of a file, or its content. */
export type FileSource = string | Uint8Array;

export interface JobFile {
  kind: "junit" | "artifact";
  name: string;
  content: Uint8Array;
}

/** Checks a file as the node will, so that the job gets the error while it can still react. Returns a copy of its content. */
export function readJobFile(earlier: readonly JobFile[], kind: JobFile["kind"], source: FileSource, given?: string): JobFile {
  const isPath = typeof source === "string";
  if (!isPath && !(source instanceof Uint8Array)) throw new TypeError("a file must be given as a path or a Uint8Array");
  const name = given ?? (isPath ? basename(source) : undefined);
  if (name === undefined) throw new TypeError("name is required for a file that is given as bytes");
  const rule = brokenRule(name);
  if (rule) throw new TypeError(`the file name ${JSON.stringify(name)} ${rule}`);
  const clash = earlier.find((file) => `${name}/`.startsWith(`${file.name}/`) || file.name.startsWith(`${name}/`));
  if (clash) throw new TypeError(`cannot add "${name}": the attempt already has "${clash.name}"; pass another name`);
  if (earlier.length === FILES_MAX) throw new RangeError(`cannot add "${name}": an attempt has at most ${FILES_MAX} files`);
  const listBytes = [...earlier, { name }].reduce((sum, file) => sum + LIST_ENTRY_BYTES + Buffer.byteLength(file.name), 0);
  if (listBytes > LIST_BYTES_MAX) {
    throw new RangeError(`cannot add "${name}": too many files with long names; put them into an archive`);
  }
  const bytesLeft = earlier.reduce((left, file) => left - file.content.length, CONTENT_BYTES_MAX);
  // The size is checked twice: a huge file must not be read, and a file can grow.
  if ((isPath ? statSync(source).size : source.length) <= bytesLeft) {
    const content = isPath ? readFileSync(source) : Buffer.from(source);
    if (content.length <= bytesLeft) return { kind, name, content };
  }
  throw new RangeError(`cannot add "${name}": an attempt's files have at most ${CONTENT_BYTES_MAX >> 20} MiB`);
}

function brokenRule(name: string): string | undefined {
  const components = name.split("/");
  if (/["\\\p{Cc}\p{Cs}]/u.test(name)) return "must be UTF-8 without control characters, double quotes or backslashes";
  if (components.some((component) => ["", ".", ".."].includes(component))) {
    return 'must be a relative path without empty, "." or ".." components';
  }
  if (components[0] === ".escapement") return "must not be in .escapement/, which is reserved";
  return Buffer.byteLength(name) > NAME_BYTES_MAX ? `must have at most ${NAME_BYTES_MAX} bytes` : undefined;
}

export interface Form {
  body: Buffer;
  headers: Record<string, string>;
}

/** Encodes the request of `complete-with-files`. It can be repeated, since it has an idempotency key. */
export function encodeForm(completion: object, files: readonly JobFile[]): Form {
  const boundary = randomUUID();
  const header = (disposition: string) => `--${boundary}\r\nContent-Disposition: form-data; ${disposition}\r\n\r\n`;
  const body = Buffer.concat([
    Buffer.from(header('name="completion"') + JSON.stringify(completion)),
    ...files.flatMap(({ kind, name, content }) => [Buffer.from(`\r\n${header(`name="${kind}"; filename="${name}"`)}`), content]),
    Buffer.from(`\r\n--${boundary}--\r\n`),
  ]);
  return { body, headers: { "content-type": `multipart/form-data; boundary=${boundary}`, "idempotency-key": boundary } };
}
