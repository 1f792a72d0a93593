// Ctrl-C ends Node without running any `finally`. A request that is left behind would block its queue for some seconds.

const waiting = new Set<() => Promise<void>>();

/** Is set while the process is about to end by Ctrl-C. It does not settle before that end. */
export let interrupted: Promise<unknown> | undefined;

function interrupt(): void {
  if (process.listenerCount("SIGINT") > 0) return; // the program decides what Ctrl-C means
  interrupted = Promise.allSettled([...waiting].map((withdraw) => withdraw())).then(() => {
    process.kill(process.pid, "SIGINT");
    process.exit(130); // the first process of a container ignores the signal
  });
}

/** Lets Ctrl-C call `withdraw` before it ends the process, until the returned function is called. */
export function onInterrupt(withdraw: () => Promise<void>): () => void {
  if (waiting.add(withdraw).size === 1) process.prependOnceListener("SIGINT", interrupt);
  return () => {
    waiting.delete(withdraw);
    if (waiting.size === 0) process.off("SIGINT", interrupt);
  };
}
