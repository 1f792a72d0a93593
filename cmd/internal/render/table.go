package render

import (
	"bytes"
	"cmp"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"lockstep/internal/prose"
)

const emptyCellText = "-"

const columnGap = "  "

// table is a text table. A column is right-aligned if its title ends in ">".
type table struct {
	titles []string
	rows   [][]string
}

func newTable(titles ...string) *table { return &table{titles: titles} }

// addRow appends a row. Missing trailing cells are left empty.
func (t *table) addRow(cells ...string) {
	row := make([]string, len(t.titles))
	for i := range row {
		row[i] = emptyCellText
		if i < len(cells) && cells[i] != "" {
			row[i] = prose.EscapeControl(cells[i])
		}
	}
	t.rows = append(t.rows, row)
}

func (t *table) keepColumnIf(title string, needed bool) {
	if needed {
		return
	}
	index := slices.Index(t.titles, title)
	t.titles = slices.Delete(slices.Clone(t.titles), index, index+1)
	for i, row := range t.rows {
		t.rows[i] = slices.Delete(row, index, index+1)
	}
}

// columnWidths returns the width of each column, and the total width with the gaps between them.
func (t *table) columnWidths() (widths []int, total int) {
	for i, title := range t.titles {
		width := len(strings.TrimSuffix(title, ">"))
		for _, row := range t.rows {
			width = max(width, utf8.RuneCountInString(row[i]))
		}
		widths = append(widths, width)
		total += width + len(columnGap)
	}
	return widths, total - len(columnGap)
}

// dropColumnsToFit removes the given columns, in order, until the table is no wider than limit.
func (t *table) dropColumnsToFit(limit int, titles ...string) {
	for _, title := range titles {
		if _, total := t.columnWidths(); total > limit && slices.Contains(t.titles, title) {
			t.keepColumnIf(title, false /* needed */)
		}
	}
}

// shortenColumnsToFit narrows the widest of the given columns until the table is no wider than limit. It
// removes the middle of long cells, because similar paths and labels tend to differ at their ends.
func (t *table) shortenColumnsToFit(limit int, titles ...string) {
	const minWidth = 12
	widths, total := t.columnWidths()
	var columns []int
	for _, title := range titles {
		columns = append(columns, slices.Index(t.titles, title))
	}
	for range total - limit {
		widest := slices.MaxFunc(columns, func(a, b int) int { return cmp.Compare(widths[a], widths[b]) })
		if widths[widest] > minWidth {
			widths[widest]--
		}
	}
	for _, row := range t.rows {
		for _, i := range columns {
			if cell, kept := []rune(row[i]), widths[i]-1; len(cell) > widths[i] {
				row[i] = string(cell[:kept/2]) + "…" + string(cell[len(cell)-(kept+1)/2:])
			}
		}
	}
}

func (b *textBuffer) printTableIfNotEmpty(heading string, t *table) {
	if len(t.rows) > 0 {
		b.WriteString(heading)
		b.printTable(t)
	}
}

func (b *textBuffer) printTable(t *table) { b.printTablePage(t, nil /* widths */) }

// printTablePage prints one page of a table and returns the column widths to use for the next page. If widths is
// nil, this is the first page and the header is printed too. Columns may widen but never shrink.
func (b *textBuffer) printTablePage(t *table, widths []int) []int {
	rows := t.rows
	if widths == nil {
		titles := make([]string, len(t.titles))
		for i, title := range t.titles {
			titles[i] = strings.TrimSuffix(title, ">")
		}
		rows, widths = append([][]string{titles}, rows...), make([]int, len(titles))
	}
	for _, row := range rows {
		for i, cell := range row {
			widths[i] = max(widths[i], utf8.RuneCountInString(cell))
		}
	}
	var line []byte
	for _, row := range rows {
		line = line[:0]
		for i, cell := range row {
			left, right := cell, strings.Repeat(" ", widths[i]-utf8.RuneCountInString(cell))
			if strings.HasSuffix(t.titles[i], ">") {
				left, right = right, left
			}
			line = append(append(append(line, left...), right...), columnGap...)
		}
		b.Write(append(bytes.TrimRight(line, " "), '\n'))
	}
	return widths
}

func textIf(condition bool, text string) string { return prose.TextIf(condition, text) }

type integer interface{ ~int | ~uint32 | ~uint64 }

func formatNumber[N integer](n N) string { return strconv.FormatUint(uint64(n), 10) }

// formatNonZero formats n, or returns "" if it is 0.
func formatNonZero[N integer](n N) string { return textIf(n != 0, formatNumber(n)) }

func formatCount[N integer](n N, noun string) string { return prose.Pluralize(n, noun) }

func formatOnOff(on bool) string { return cmp.Or(textIf(on, "on"), "off") }

func formatDuration(d time.Duration) string { return prose.FormatDuration(d) }
