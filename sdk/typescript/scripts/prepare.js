// Compiles the package when it is installed from a checkout.
import { execSync } from "node:child_process";
import { existsSync } from "node:fs";

// npm installs the development dependencies of a git URL, but not those of a local path.
if (!existsSync("node_modules/typescript")) {
  execSync("npm ci --prefix . --include=dev --ignore-scripts --no-audit --no-fund", { stdio: "inherit" });
}
execSync("node node_modules/typescript/bin/tsc --project tsconfig.build.json", { stdio: "inherit" });
await import("./commonjs.js");
