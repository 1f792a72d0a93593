import assert from "node:assert/strict";
import { test } from "node:test";
import { button, Rig, shows, views, visit } from "./rig.mjs";

const countLines = (element) => element.getClientRects().length;

test("a long name does not squeeze the other columns", () =>
  Rig.run(async (rig) => {
    await rig.lease(`/${"reports-".repeat(60)}`, "shop@web-1[77]");
    await rig.lease("/short", "worker-".repeat(30));
    for (const width of [800, 1200]) {
      const page = await rig.open(`${rig.url}#/locks?search=reports`, { viewport: { width, height: 760 } });
      assert.equal(await page.getByRole("link", { name: "shop@web-1[77]" }).evaluate(countLines), 1);
      await visit(page, `${rig.url}#/locks`);
      assert.ok(await page.evaluate(() => document.documentElement.scrollWidth <= innerWidth));
      await visit(page, `${rig.url}#/sessions`);
      const principal = page.locator("td[data-column=Principal] div").first();
      assert.ok(await principal.evaluate((div) => div.clientHeight < 2 * parseFloat(getComputedStyle(div).lineHeight)));
    }
  }));

test("wide characters fit their boxes, and repeated spaces are kept", () =>
  Rig.run(async (rig) => {
    const path = "/請求書/月次  締め処理バッチ東京本社";
    await rig.lease(path, "夜間  バッチ処理サーバー一号機 🔒🔒");
    await (
      await rig.session("WWW  WWW")
    )(path);
    const page = await rig.open(`${rig.url}#/graph`);
    await shows(page, /請求書/);
    const overflowing = (boxes) =>
      boxes.filter((box) => box.querySelector("text").getBBox().width + 16 > box.querySelector("rect").getBBox().width).length;
    assert.equal(await page.locator(".box").evaluateAll(overflowing), 0);
    assert.equal(await page.locator(".box text", { hasText: "WWW" }).evaluate((text) => text.getNumberOfChars()), "WWW  WWW".length);

    for (const view of views(path).filter((view) => /^(|locks?|sessions)(\?|$)/.test(view))) {
      await visit(page, `${rig.url}#/${view}`);
      const text = await page.locator("main").innerText();
      assert.match(text, /夜間 {2}バッチ/, view);
      assert.doesNotMatch(text, /夜間 バッチ|月次 締め/, view);
    }
  }));

test("a dialog that is taller than the screen opens at its question", () =>
  Rig.run(async (rig) => {
    await rig.lease("/deploy", "ci-7");
    const page = await rig.open(`${rig.url}#/lock?path=/deploy`, { viewport: { width: 360, height: 480 } });
    await button(page, "Force release now…").click();
    assert.ok(await page.locator("dialog").evaluate((dialog) => dialog.scrollHeight > dialog.clientHeight));
    assert.ok((await page.locator("dialog h2").boundingBox()).y > 0);
    assert.ok(await button(page, "Cancel").evaluate((cancel) => cancel === document.activeElement));
  }));
