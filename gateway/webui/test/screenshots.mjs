// Usage: node test/screenshots.mjs DIRECTORY
// Photographs each view in five situations, and prints how many milliseconds it takes to appear (the median of three loads).
import { setTimeout as sleep } from "node:timers/promises";
import { Rig, shows, views, visit } from "./rig.mjs";

const times = {};

async function median(task) {
  const all = [];
  while (all.length < 3) {
    all.push(Math.round(await task()));
  }
  return all.sort((a, b) => a - b)[1];
}

await Rig.run(async (rig) => {
  async function photograph(situation, path, options) {
    const page = await rig.open(rig.url, options);
    times[situation] = {};
    for (const view of views(path)) {
      const name = view.split("?")[0] || "stuck";
      times[situation][name] = await median(() => visit(page, `${rig.url}#/${view}`));
      await sleep(name === "events" ? 4000 : 1000);
      await page.screenshot({ path: `${process.argv[2]}/${situation}-${name}.png` });
    }
    await page.close();
  }

  await photograph("empty", "/deploy");

  rig.start("lockstep", "demo");
  await sleep(20_000);
  const { roots } = (await rig.api("LockService/GetWaitGraph", { prefix: "/" })).waitGraph;
  await photograph("normal", roots[0].path);
  await photograph("phone", roots[0].path, { colorScheme: "dark", viewport: { width: 390, height: 800 } });

  await rig.shell("lockstep policy /stock --deadlocks timeout");
  await rig.deadlock(["/stock/eu", "/stock/us"], ["app@batch-1[812] import", "app@batch-2[77] export"]);
  await photograph("deadlock", "/stock/eu", { colorScheme: "dark" });

  await rig.fill(100_000);
  await photograph("large", roots.at(-1).path);

  rig.signal("SIGSTOP", "n1", "n2");
  await shows(await rig.open(rig.url), /DOWN/, ".health");
  await photograph("outage", roots[0].path);
});
console.table(times);
