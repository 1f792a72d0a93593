// Checks that trace validation rejects malformed, empty and unsupported histories.

import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'node:test';
import { allKinds, record } from './record.mjs';
import { specDir } from './specs.mjs';

const header = { kind: 'header', max_drift_percent: 1 };
const entry = (more) => ({ kind: 'entry', at: 1, index: 1, term: 1, time_ns: 1, commands: [], results: [], changes: [], ...more });
const lock = { session: 1, owner: 1, path: '/a', mode: 'exclusive' };
const reader = { session: 1, owner: 1, path: '/a', mode: 'intent-shared' };
const writer = { session: 1, owner: 2, path: '/a', mode: 'shared-intent-exclusive' };

// keyWith returns a run that changes a key's hold from 9 to the given hold and deadline.
const keyWith = (hold, until) => [header, entry({
  commands: [{ action: 'put', hold_ns: 9 }, { action: 'set-expiry', expected_token: 1, expected_expiry_ns: 10, hold_ns: hold }].map((k) => ({ kind: 'change-keys', keys: [k] })),
  results: ['1.1', '1.2'].map((position) => ({ kind: 'keys', changed: true, keys: [{ token: 1 }], position })),
  changes: [
    { ...lock, kind: 'granted', token: 1, hold_count: 1, expires_at_ns: 10, position: '1.1' },
    { ...lock, kind: 'extended', token: 1, expires_at_ns: until, position: '1.2' },
  ],
})];

const cases = {
  'a shortened key TTL': [keyWith(2, 3), 14, /TOO LITTLE/],
  'a key with the wrong expiry': [keyWith(2, 2), 10, /SetKeyExpiry/],
  'an empty file': [[], 65, /not a history/],
  'a run without events': [[header], 14, /TOO LITTLE/],
  'an unknown event': [[header, { kind: 'mystery' }], 65, /mystery/],
  'an unknown change': [[header, entry({ changes: [{ ...lock, kind: 'grabbed', position: '1.1' }] })], 65, /grabbed/],
  'an unknown rejection': [[header, entry({
    commands: [{ ...lock, kind: 'acquire' }], results: [{ kind: 'rejected', reason: 'mood', position: '1.1' }],
  })], 65, /mood/],
  'a waiting conversion alongside a no-op conversion': [[header, entry({
    commands: [{ ...reader, kind: 'acquire' }, { ...writer, kind: 'acquire' }],
    results: [{ kind: 'granted', position: '1.1' }, { kind: 'granted', position: '1.2' }],
    changes: [{ ...reader, kind: 'granted', token: 1, hold_count: 1, position: '1.1' }, { ...writer, kind: 'granted', token: 2, hold_count: 1, position: '1.2' }],
  }), entry({
    index: 2,
    commands: [{ ...reader, kind: 'convert', sequence: 1, mode: 'exclusive', token: 1, wait_ns: 5 }, { ...writer, kind: 'convert', sequence: 2, token: 2, wait_ns: 9 }],
    results: [{ kind: 'queued', position: '2.1', waiter: 1 }, { kind: 'granted', position: '2.1' }],
    changes: [{ ...reader, kind: 'queued', sequence: 1, mode: 'exclusive', token: 1, waiter: 1, expires_at_ns: 6, position: '2.1' }],
  })], 14, /TOO LITTLE/],
  'a waiting conversion immediately rejected as a deadlock': [[header, entry({
    commands: [{ ...reader, kind: 'acquire' }, { ...reader, owner: 2, kind: 'acquire' }],
    results: [{ kind: 'granted', position: '1.1' }, { kind: 'granted', position: '1.2' }],
    changes: [{ ...reader, kind: 'granted', token: 1, hold_count: 1, position: '1.1' }, { ...reader, owner: 2, kind: 'granted', token: 2, hold_count: 1, position: '1.2' }],
  }), entry({
    index: 2,
    commands: [{ ...reader, kind: 'convert', sequence: 1, mode: 'exclusive', token: 1, wait_ns: 5 }],
    results: [{ kind: 'rejected', position: '2.2', reason: 'deadlock' }],
    changes: [
      { ...reader, kind: 'queued', sequence: 1, mode: 'exclusive', token: 1, waiter: 1, expires_at_ns: 6, position: '2.1' },
      { ...reader, kind: 'wait-ended', sequence: 1, mode: 'exclusive', token: 1, waiter: 1, reason: 'deadlock', position: '2.2' },
    ],
  })], 14, /TOO LITTLE/],
  'a waiting lease immediately rejected as a deadlock': [[header, entry({
    commands: [{ kind: 'acquire-lease', path: '/a', mode: 'exclusive', additional_locks: [{ path: '/b', mode: 'exclusive' }], wait_ns: -1 }],
    results: [{ kind: 'rejected', position: '1.2', reason: 'deadlock' }],
    changes: [
      { ...lock, kind: 'queued', sequence: 1, waiter: 1, position: '1.1' },
      { ...lock, kind: 'wait-ended', sequence: 1, waiter: 1, reason: 'deadlock', position: '1.2' },
    ],
  })], 14, /TOO LITTLE/],
  'an entry without a timestamp after an entry for another lock': [[header, entry({
    commands: [{ ...lock, path: '/b', kind: 'acquire' }],
    results: [{ kind: 'granted', position: '1.1' }],
    changes: [{ ...lock, path: '/b', kind: 'granted', token: 1, hold_count: 1, position: '1.1' }],
    time_ns: 7,
  }), entry({
    index: 2,
    commands: [{ ...lock, kind: 'acquire', hold_ns: 5 }],
    results: [{ kind: 'granted', position: '2.1' }],
    changes: [{ ...lock, kind: 'granted', token: 2, floor: 1, hold_count: 1, expires_at_ns: 12, position: '2.1' }],
    time_ns: 0,
  })], 14, /TOO LITTLE/],
  'a release in an omitted namespace that grants a lock in another': [[header, entry({
    commands: [{ ...lock, kind: 'acquire' }, { ...lock, kind: 'acquire', owner: 2, sequence: 1, wait_ns: 5, additional_locks: [{ path: '/b', mode: 'shared' }] }],
    results: [{ kind: 'granted', position: '1.1' }, { kind: 'queued', position: '1.2', waiter: 1 }],
    changes: [
      { ...lock, kind: 'granted', token: 1, hold_count: 1, position: '1.1' },
      { ...lock, kind: 'queued', owner: 2, sequence: 1, waiter: 1, expires_at_ns: 6, position: '1.2' },
    ],
  }), entry({
    index: 2,
    commands: [{ ...lock, kind: 'release', token: 1 }],
    results: [{ kind: 'released', position: '2.1' }],
    changes: [
      { ...lock, kind: 'grant-ended', reason: 'released', token: 1, position: '2.1' },
      { ...lock, kind: 'granted', owner: 2, token: 2, hold_count: 1, waiter: 1, position: '2.2' },
      { ...lock, kind: 'granted', owner: 2, path: '/b', mode: 'shared', token: 3, hold_count: 1, waiter: 1, position: '2.3' },
    ],
  })], 14, /left out: 7 events.*several locks at once/],
  'a wait that aborts an earlier one to break their deadlock': [[header, entry({
    commands: [{ ...lock, kind: 'acquire' }, { ...reader, owner: 3, sequence: 1, kind: 'acquire', wait_ns: 9 }],
    results: [{ kind: 'granted', position: '1.1' }, { kind: 'queued', position: '1.2', waiter: 1 }],
    changes: [{ ...lock, kind: 'granted', token: 1, hold_count: 1, position: '1.1' }, { ...reader, owner: 3, sequence: 1, kind: 'queued', waiter: 1, expires_at_ns: 10, position: '1.2' }],
  }), entry({
    index: 2,
    commands: [{ ...writer, kind: 'acquire', sequence: 2, wait_ns: 5 }],
    results: [{ kind: 'queued', position: '2.2', waiter: 2 }],
    changes: [
      { ...writer, kind: 'queued', sequence: 2, waiter: 2, expires_at_ns: 6, position: '2.1' },
      { ...reader, owner: 3, kind: 'wait-ended', waiter: 1, reason: 'deadlock', position: '2.2' },
    ],
  })], 14, /TOO LITTLE/],
  'a multi-lock acquire in omitted namespaces': [[header, entry({
    commands: [{ ...lock, kind: 'acquire', additional_locks: [{ path: '/b', mode: 'shared' }] }],
    results: [{ kind: 'granted', position: '1.2', grant: { granted_position: '1.1' }, additional_grants: [{ granted_position: '1.2' }] }],
    changes: [
      { ...lock, kind: 'granted', token: 1, hold_count: 1, position: '1.1' },
      { ...lock, path: '/b', mode: 'shared', kind: 'granted', token: 2, hold_count: 1, position: '1.2' },
    ],
  })], 14, /left out: 4 events.*several locks at once/],
  'a run with a small portion, where a tick serves a waiter': [[{ ...header, plan: 'plan 2\nset moves-per-entry=8\n' }, entry({
    commands: [{ kind: 'tick' }], results: [{ kind: 'done', position: '1.1' }],
    changes: [{ ...lock, kind: 'granted', token: 1, hold_count: 1, waiter: 1, position: '1.1' }],
  })], 14, /left out: 2 events.*small portion/],
  'a release of an unheld lock': [[header, entry({
    changes: [{ ...lock, kind: 'grant-ended', reason: 'released', token: 1, position: '1.1' }],
  })], 10, /Release/],
};

// Lease 1 with the secret "a" holds the lock until 20 s. Lease 2 with "b" waits, and must be claimed within 10 s.
const second = 1e9;
const acquire = (secret) => ({ kind: 'acquire-lease', secret_hash: secret, path: '/a', mode: 'exclusive', hold_ns: 20 * second, wait_ns: -1 });
const leased = (seconds) => ({ kind: 'leased', session: 1, grant: { token: 1 }, hold_remaining_ns: seconds * second });
const step = (seconds, command, result, ...changes) => ({ seconds, command, result, changes });
const withLeases = (...steps) => [header, ...[
  step(0, acquire('a'), leased(20), { kind: 'granted', token: 1, hold_count: 1, expires_at_ns: 20 * second }),
  step(0, acquire('b'), { kind: 'leased', session: 2, waiter: 1 }, { kind: 'queued', session: 2, waiter: 1 }),
  ...steps,
].map(({ seconds, command, result, changes }, i) => entry({
  index: i + 1, time_ns: seconds * second, commands: [command], results: [{ ...result, position: `${i + 1}.${changes.length}` }],
  changes: changes.map((c, n) => ({ ...lock, ...c, position: `${i + 1}.${n + 1}` })),
}))];
const abandon = (at, what = { kind: 'wait-ended', session: 2, waiter: 1 }) => step(at, { kind: 'tick' }, { kind: 'done' }, { ...what, reason: 'abandoned' });
const extend = (at, secret) => step(at, { kind: 'extend-lease', secret_hash: secret }, leased(20), { kind: 'extended', token: 1, expires_at_ns: (at + 20) * second });
const release = (at, secret) => step(at, { kind: 'release-lease', secret_hash: secret }, { kind: 'done' }, { kind: 'grant-ended', reason: 'released', token: 1 });
// extendAs extends or adopts lease 1, which then has ttl seconds left.
const extendAs = (at, adopter, ttl, more = { hold_ns: ttl * second }) => step(at, { kind: 'extend-lease', secret_hash: 'a', adopter, ...more },
  leased(ttl), { kind: 'extended', token: 1, expires_at_ns: (at + ttl) * second });
const rejectAsAdopted = (at, adopter) => step(at, { kind: 'release-lease', secret_hash: 'a', adopter }, { kind: 'rejected', reason: 'adopted' });
const held = (at) => step(at, acquire('c'), { kind: 'rejected', reason: 'held' });
// A reader holds the lock, and a second reader is queued behind a writer. Both waiters then lose
// their permissions.
const waiters = [{ session: 4, waiter: 2, mode: 'exclusive' }, { session: 5, waiter: 3, mode: 'shared' }];
const permissionLossSteps = [
  abandon(10), release(11, 'a'),
  step(12, { ...acquire('c'), mode: 'shared' }, { ...leased(20), session: 3, grant: { token: 2 } },
    { kind: 'granted', session: 3, mode: 'shared', token: 2, floor: 1, hold_count: 1, expires_at_ns: 32 * second }),
  ...waiters.map((w) => step(12, { ...acquire(w.mode), mode: w.mode }, { kind: 'leased', ...w }, { kind: 'queued', ...w })),
  step(13, { kind: 'set-acl' }, { kind: 'done' }, ...waiters.map((w) => ({ kind: 'wait-ended', reason: 'forbidden', ...w }))),
];

Object.assign(cases, {
  'valid leases': [withLeases(held(1), abandon(10), extend(19, 'a'), release(21, 'a'), held(30)), 14, /TOO LITTLE/],
  'a lease rejected on a free lock': [withLeases(abandon(10), release(11, 'a'), held(12)), 10, /"AcquireRejected"/],
  'a lease that is abandoned early': [withLeases(abandon(9)), 10, /"LeaseAbandoned"/],
  'a claimed lease that is abandoned': [withLeases(abandon(10), abandon(11, { kind: 'grant-ended', token: 1 })), 10, /"LeaseAbandoned"/],
  'an extension after expiry': [withLeases(extend(20, 'a')), 10, /"Extend"/],
  'an extension with another secret': [withLeases(extend(1, 'c')), 10, /"LeaseExtended"/],
  'a release with another secret': [withLeases(abandon(10), release(11, 'b')), 10, /"LeaseReleased"/],
  'a violation after an ephemeral value': [withLeases(
    step(1, acquire('a'), leased(19), { kind: 'value-set', token: 1, value: { version: 2, grant_token: 1 } }), abandon(9)), 10, /"LeaseAbandoned"/],
  'a violation in an omitted namespace that has since emptied': [withLeases(
    step(1, { ...acquire('d'), additional_locks: [{ path: '/b', mode: 'shared' }] }, { kind: 'rejected', reason: 'held' }),
    held(2), abandon(10), release(11, 'a'), held(40)), 10, /after entry 6.*\n.*"AcquireRejected"/],
  'two waiters that lose their permissions at once': [withLeases(...permissionLossSteps), 14, /TOO LITTLE/],
  'a violation after two waiters lose their permissions': [withLeases(...permissionLossSteps,
    step(14, { ...acquire('f'), mode: 'shared' }, { kind: 'rejected', reason: 'held' })), 10, /"AcquireRejected"/],
  'a valid adoption': [withLeases(extendAs(1, '7', 2), rejectAsAdopted(1, '8'), extendAs(2, '7', 2, {})), 14, /TOO LITTLE/],
  'a lease shortened without an adoption': [withLeases(extendAs(1, undefined, 2)), 10, /"Extend"/],
  'a lease shortened twice': [withLeases(extendAs(1, '7', 5), extendAs(2, '7', 1)), 10, /"Extend"/],
  'an adoption that keeps the old TTL': [withLeases(
    step(1, { kind: 'extend-lease', secret_hash: 'a', adopter: '7', hold_ns: second }, leased(19))), 10, /"LeaseAdopted"/],
  'a second adopter': [withLeases(extendAs(1, '7', 2), extendAs(2, '8', 2)), 10, /"LeaseExtended"/],
  'a rejection of the adopter': [withLeases(extendAs(1, '7', 2), rejectAsAdopted(1, '7')), 10, /"LeaseRejectedAsAdopted"/],
  'a release by the sender after an adoption': [withLeases(abandon(10), extendAs(11, '7', 2), release(12, 'a')), 10, /"LeaseReleased"/],
  'a retry that reports too much time': [withLeases(step(1, acquire('a'), leased(20))), 10, /"LeaseClaimed"/],
});

for (const [what, [lines, code, wantOutput]] of Object.entries(cases)) {
  test(what, () => {
    const directory = mkdtempSync(join(tmpdir(), 'trace-'));
    const file = join(directory, 'history.jsonl');
    writeFileSync(file, lines.map((l) => JSON.stringify(l)).join('\n'));
    const { status, stdout, stderr } = spawnSync(process.execPath, [join(specDir, 'trace.mjs'), file], { encoding: 'utf8' });
    rmSync(directory, { recursive: true });
    assert.match(stdout + stderr, wantOutput);
    assert.equal(status, code);
  });
}

// fakeSimulator writes a shell script that stands in for lockstep-sim.
function fakeSimulator(t, script) {
  const out = mkdtempSync(join(tmpdir(), 'record-'));
  t.after(() => rmSync(out, { recursive: true }));
  const sim = join(out, 'sim');
  writeFileSync(sim, `#!/bin/sh\n${script}\n`, { mode: 0o755 });
  return { sim, out };
}

test('a fault that needs UDP and another capability is recorded over UDP', (t) => {
  const { sim } = fakeSimulator(t, `echo '[{"name": "lower-mtu", "requirements": "mangle drop-large"}]'`);
  assert.deepEqual(allKinds(sim), [{ name: 'lower-mtu', datagrams: true }]);
});

test('a failed recording includes the simulator output', async (t) => {
  const { sim, out } = fakeSimulator(t, 'echo a finding; echo a warning >&2; exit 10');
  await assert.rejects(record({ sim, out, seed: 1 }), /exit code 10.*a finding/s);
  await assert.rejects(record({ sim, out, seed: 1, more: ['--with-mutant', 'x'] }), /no history.*a warning/s);
});
