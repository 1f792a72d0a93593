// formatTable formats rows in columns. Numbers are aligned to the right.
export function formatTable(columns, rows) {
  const cell = (r, c) => String(r[c] ?? '');
  const width = (c) => Math.max(c.length, ...rows.map((r) => cell(r, c).length));
  const numeric = (c) => rows.every((r) => /^[\d.]*$/.test(cell(r, c)));
  const line = (cellText) => columns.map((c) => (numeric(c) ? cellText(c).padStart(width(c)) : cellText(c).padEnd(width(c)))).join('  ').trimEnd();
  return [line((c) => c.toUpperCase()), ...rows.map((r) => line((c) => cell(r, c)))].join('\n');
}
