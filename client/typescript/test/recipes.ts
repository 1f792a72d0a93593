// Makes the calls of e2e/clients_recipes_test.go, one for each argument, and prints their outcomes.

import { client, LockstepError } from "lockstep-client";

function call([verb, path, argument]: string[]): Promise<boolean> {
  if (verb === "allow") return client.rateLimiter(path, { limit: 3, windowMs: Number(argument) * 1000 }).allow();
  return client.once(path, argument, { retry: verb === "retry" }, () => {
    if (verb === "fail") throw new LockstepError("the job fails", "job");
  });
}

for (const words of process.argv.slice(2)) console.log(`${await call(words.split(" ")).catch((error) => error.reason)}`);
