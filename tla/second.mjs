// Cross-checks our model checker against tla-checker from npm, which must find the same number of
// states. It is slow, so it only runs on small configurations. It does not check TypeOK, because it
// has no STRING, gives Nat an upper limit, and tries to enumerate Seq(S) inside a definition.

import { join } from 'node:path';
import { readFileSync } from 'node:fs';
import { initSync, check_spec_with_cfg } from 'tla-checker';
import { specDir, invariantsOf, withChecks } from './specs.mjs';

const stateLimit = 100_000;
const depthLimit = 1000;

// inlineDefinitions expands each `Name <- Definition`, which tla-checker cannot parse. The definition must
// fit on one line.
const inlineDefinitions = (module, cfg) => cfg.replace(/<- (\w+)/g, (_, name) =>
  `= ${new RegExp(`^${name} == (.+)$`, 'm').exec(module)[1]}`);

export function check(module, fullCfg) {
  const cfg = withChecks(fullCfg, 'INVARIANTS', invariantsOf(fullCfg).filter((name) => name !== 'TypeOK'));
  initSync({ module: readFileSync(join(specDir, 'node_modules/tla-checker/tla_checker_bg.wasm')) });
  const response = JSON.parse(
    check_spec_with_cfg(module, inlineDefinitions(module, cfg), '{}', stateLimit, depthLimit,
      true /* states may have no successor */, false /* no graph */));
  const broken = /^Invariant (\d+) violated/.exec(response.error_message ?? '');
  if (!broken && !response.success) throw new Error(response.error_message ?? response.error_type);
  return {
    states: response.states_explored,
    violated: broken ? invariantsOf(cfg)[Number(broken[1])] : null,
    trace: response.trace?.join('\n') ?? null,
  };
}
