// Writes the API's types, and the list of operations that honour Idempotency-Key, into a directory.
import { mkdirSync, writeFileSync } from "node:fs";
import openapiTS, { astToString } from "openapi-typescript";
import { startCluster } from "./cluster.js";

const HEADER = "// Generated from the OpenAPI document by `sdk/typescript/generate BINARY`. Do not edit.\n";

const directory = process.argv[2];
if (!directory) throw new Error("usage: generate.js DIRECTORY");
const cluster = await startCluster(1);
const document = await fetch(`${cluster.nodes[0]?.address}/openapi.json`)
  .then((response) => response.text())
  .finally(cluster.stop);

/** @type {Record<string, Record<string, {parameters?: {name: string}[]}>>} */
const paths = JSON.parse(document).paths;
const idempotent = Object.entries(paths).flatMap(([path, operations]) =>
  Object.entries(operations)
    .filter(([, operation]) => operation.parameters?.some(({ name }) => name === "Idempotency-Key"))
    .map(([method]) => `${method.toUpperCase()} ${path}`),
);
const types = await openapiTS(JSON.parse(document), { defaultNonNullable: false, emptyObjectsUnknown: true });

mkdirSync(directory, { recursive: true });
writeFileSync(`${directory}/api.ts`, HEADER + astToString(types));
writeFileSync(
  `${directory}/idempotent.ts`,
  `${HEADER}export const IDEMPOTENT: ReadonlySet<string> = new Set(${JSON.stringify(idempotent, null, 2)});\n`,
);
