// Declares the parts of Node that the services use. It replaces npm's @types/node, whose syntax is
// too new for Debian's TypeScript.
declare module 'node:module' {
  export function createRequire(path: string): (name: string) => any;
}
declare module 'node:process' {
  export const argv: string[];
  export const stdin: object;
  export const stdout: { write(text: string): boolean };
}
declare module 'node:readline' {
  export function createInterface(options: { input: object }): AsyncIterable<string>;
}
declare module 'node:timers' {
  export function setInterval(callback: () => unknown, ms: number): { unref(): void };
}
declare function require(name: string): unknown;
