// The TypeScript caller of e2e/clients_recipes_test.go.

import { client } from "lockstep-client";

const [job, unixTime, key] = process.argv.slice(2);
const instant = new Date(Number(unixTime) * 1000);
let runs = 0;
await client.once(job, instant, () => runs++);
await client.once(job, { cron: "0 * * * *", timeZone: "UTC", start: new Date(instant.getTime() - 2000) }, () => runs++);
const { remaining } = await client.rateLimiter("/shared/rate", { rate: 9, periodMs: 86_400_000 }).forKey(key).take();
console.log(`result ${runs} ${remaining}`);
