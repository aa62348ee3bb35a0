// This file is CommonJS because `import.meta` is a syntax error in the package's CommonJS build.

/** The path of a module that runs as a thread or a process. Both builds use the ES module. */
export = function entryPath(name: string): string {
  return `${__dirname}/../../src/worker/${name}.js`;
};
