import assert from "node:assert/strict";
import { execFileSync, spawnSync } from "node:child_process";
import { test } from "node:test";
import { button, Rig, shows, visit } from "./rig.mjs";

const shells = ["sh", "bash", "zsh", "fish"].filter((shell) => !spawnSync(shell, ["-c", "true"]).error);
const texts = [
  "two  words",
  "請求書 締め",
  "it's",
  'say "hi"',
  "$HOME `id` $(id) !!",
  "100%\\",
  "--force",
  "-n $x'",
  "a&b|c’”*",
  "a\u202eb",
];
const options = { permissions: ["clipboard-read", "clipboard-write"] };

/** copy clicks a command's Copy button and returns the clipboard, which must match what is displayed. */
async function copy(command) {
  await command.getByRole("button").click();
  const line = await command.page().evaluate(() => navigator.clipboard.readText());
  assert.equal(line, await command.locator("code").textContent());
  return line;
}

/** assertArguments checks that every shell splits the line into arguments that include the expected ones. */
function assertArguments(line, ...expected) {
  for (const shell of shells) {
    const output = execFileSync(shell, ["-c", line.replace(/^lockstep/, "printf '%s\\000'")], { encoding: "utf8" });
    assert.ok(output.includes(`\0${expected.join("\0")}\0`), `${shell}: ${line} gave ${JSON.stringify(output)}`);
  }
}

test("copied commands pass names, filters and reasons through a shell unchanged", () =>
  Rig.run(async (rig) => {
    const page = await rig.open(rig.url, options);
    for (const text of [...texts, "two\nlines\t"]) {
      await visit(page, `${rig.url}#/locks?client=${encodeURIComponent(text)}`);
      const line = await copy(page.locator(".command"));
      assertArguments(line, "--client", text);
      await rig.shell(line);
    }
    for (const text of texts) {
      const path = `/${text}`;
      await rig.lease(path, "ci-7");
      await visit(page, `${rig.url}#/lock?path=${encodeURIComponent(path)}`);
      await page.getByText("Related CLI commands").click();
      const commands = await page.locator(".command").all();
      assert.equal(commands.length, 3); // explain, history, and the server's advice
      for (const command of commands) {
        assertArguments(await copy(command), path);
      }
      await button(page, "Force release now…").click();
      await page.getByLabel("Reason").fill(text);
      await shows(page, /--reason/, "dialog code");
      const line = await copy(page.locator("dialog .command"));
      assertArguments(line, "--reason", text);
      assert.match(await rig.shell(line), /was released/);
    }
  }));
