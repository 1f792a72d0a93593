const { lock } = require("lockstep-client");
const { add } = require("./counter.cjs");

test("counts while the time is faked", async () => {
  jest.useFakeTimers();
  const step = () => add().then(() => jest.advanceTimersByTime(60_000));
  await Promise.all(Array.from({ length: Number(process.env.TOTAL) }, () => lock("/counter", step)));
}, 120_000);
