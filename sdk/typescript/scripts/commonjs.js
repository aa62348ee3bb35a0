// Builds dist/cjs, for loaders that cannot `require` an ES module, such as Jest's. Node itself always loads dist/src.
import { execSync } from "node:child_process";
import { writeFileSync } from "node:fs";

execSync("node node_modules/typescript/bin/tsc --project tsconfig.cjs.json", { stdio: "inherit" });
writeFileSync("dist/cjs/package.json", '{ "type": "commonjs" }\n');
