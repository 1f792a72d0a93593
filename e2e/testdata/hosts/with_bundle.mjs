import { lock } from "lockstep-client";

const { add } = await import(`${process.env.HOSTS}/counter.cjs`); // a bundle of ES modules has no require()
await Promise.all(Array.from({ length: Number(process.env.TOTAL) }, () => lock("/counter", add)));
