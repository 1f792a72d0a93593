// Does what counter.py does.
const { existsSync, readFileSync, writeFileSync } = require("node:fs");
const { setTimeout: sleep } = require("node:timers/promises");

exports.add = async function () {
  const file = process.env.COUNTER;
  const value = Number(readFileSync(file, "utf8"));
  await sleep(2);
  while (existsSync(`${file}-pause-${value}`)) await sleep(10);
  writeFileSync(file, String(value + 1).padStart(4, "0"), { flag: "r+" });
};
