// Reads a history recorded by lockstep-sim: a header, and then one line of JSON for each event.

import { readFileSync } from 'node:fs';
import { ReplayError, eventHandling, mustLookUp } from './projection.mjs';

function parseLine(file, text, i) {
  try {
    return JSON.parse(text);
  } catch {
    throw new ReplayError(`${file}: line ${i + 1} is no JSON: is the file whole?`);
  }
}

export function readHistory(file) {
  const lines = readFileSync(file, 'utf8').split('\n').filter(Boolean).map((text, i) => parseLine(file, text, i));
  if (lines[0]?.kind !== 'header') throw new ReplayError(`${file}: does not begin with a header, so it is not a history of lockstep-sim`);
  for (const line of lines) mustLookUp(eventHandling, line.kind, 'the event');
  return lines;
}

// The specifications describe one epoch, so a trace ends where the cluster is restored.
export function firstEpoch(lines) {
  const next = lines.findIndex((l) => l.kind === 'epoch');
  return next < 0 ? lines : lines.slice(0, next);
}
