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

// none is the placeholder shown in empty cells.
const none = "-"

// columnGap separates the columns of a table.
const columnGap = "  "

// table is a text table. A column is right-aligned if its title ends in ">".
type table struct {
	head []string
	rows [][]string
}

func newTable(head ...string) *table { return &table{head: head} }

// add appends a row. Missing trailing cells are left empty.
func (t *table) add(cells ...string) {
	row := make([]string, len(t.head))
	for i := range row {
		row[i] = none
		if i < len(cells) && cells[i] != "" {
			row[i] = prose.EscapeControl(cells[i])
		}
	}
	t.rows = append(t.rows, row)
}

// column removes the column with the given title if needed is false.
func (t *table) column(title string, needed bool) {
	if needed {
		return
	}
	at := slices.Index(t.head, title)
	t.head = slices.Delete(slices.Clone(t.head), at, at+1)
	for i, row := range t.rows {
		t.rows[i] = slices.Delete(row, at, at+1)
	}
}

// columnWidths returns the width of each column, and the total width with the gaps between them.
func (t *table) columnWidths() (widths []int, total int) {
	for i, title := range t.head {
		width := len(strings.TrimSuffix(title, ">"))
		for _, row := range t.rows {
			width = max(width, utf8.RuneCountInString(row[i]))
		}
		widths = append(widths, width)
		total += width + len(columnGap)
	}
	return widths, total - len(columnGap)
}

// dropToFit removes the given columns, in order, until the table is no wider than limit.
func (t *table) dropToFit(limit int, titles ...string) {
	for _, title := range titles {
		if _, total := t.columnWidths(); total > limit && slices.Contains(t.head, title) {
			t.column(title, false /* needed */)
		}
	}
}

// shortenToFit narrows the widest of the given columns until the table is no wider than limit. It
// removes the middle of long cells, because similar paths and labels tend to differ at their ends.
func (t *table) shortenToFit(limit int, titles ...string) {
	const minWidth = 12
	widths, total := t.columnWidths()
	var columns []int
	for _, title := range titles {
		columns = append(columns, slices.Index(t.head, title))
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

// section prints a heading and a table, unless the table has no rows.
func (p *page) section(before string, t *table) {
	if len(t.rows) > 0 {
		p.WriteString(before)
		p.table(t)
	}
}

func (p *page) table(t *table) { p.continueTable(t, nil /* widths */) }

// continueTable prints one page of a table and returns the column widths to use for the next page. If widths is
// nil, this is the first page and the header is printed too. Columns may widen but never shrink.
func (p *page) continueTable(t *table, widths []int) []int {
	rows := t.rows
	if widths == nil {
		titles := make([]string, len(t.head))
		for i, title := range t.head {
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
			if strings.HasSuffix(t.head[i], ">") {
				left, right = right, left
			}
			line = append(append(append(line, left...), right...), columnGap...)
		}
		p.Write(append(bytes.TrimRight(line, " "), '\n'))
	}
	return widths
}

func onlyIf(condition bool, text string) string { return prose.TextIf(condition, text) }

type integer interface{ ~int | ~uint32 | ~uint64 }

func number[N integer](n N) string { return strconv.FormatUint(uint64(n), 10) }

// unlessZero formats n, or returns "" if it is 0.
func unlessZero[N integer](n N) string { return onlyIf(n != 0, number(n)) }

func counted[N integer](n N, noun string) string { return prose.Pluralize(n, noun) }

func onOff(on bool) string { return cmp.Or(onlyIf(on, "on"), "off") }

func span(d time.Duration) string { return prose.FormatDuration(d) }
