package render

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"lockstep/internal/quote"
)

// none is the text of an empty cell.
const none = "-"

// table has rows of cells below a header. A title that ends in > aligns its column to the right, as numbers need.
type table struct {
	head []string
	rows [][]string
}

func newTable(head ...string) *table { return &table{head: head} }

// add adds a row. Cells that are left out at its end are empty.
func (t *table) add(cells ...string) {
	row := make([]string, len(t.head))
	for i := range row {
		row[i] = none
		if i < len(cells) && cells[i] != "" {
			row[i] = quote.Text(cells[i])
		}
	}
	t.rows = append(t.rows, row)
}

// column removes a column unless it is needed.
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

// section prints a heading and a table, unless the table has no rows.
func (p *page) section(before string, t *table) {
	if len(t.rows) > 0 {
		p.WriteString(before)
		p.table(t)
	}
}

func (p *page) table(t *table) {
	titles, widths := make([]string, len(t.head)), make([]int, len(t.head))
	all := append([][]string{titles}, t.rows...)
	for i, title := range t.head {
		titles[i] = strings.TrimSuffix(title, ">")
		for _, row := range all {
			widths[i] = max(widths[i], utf8.RuneCountInString(row[i]))
		}
		if titles[i] == title {
			widths[i] = -widths[i] // fmt then aligns to the left
		}
	}
	for _, row := range all {
		line := ""
		for i, c := range row {
			line += fmt.Sprintf("%*s  ", widths[i], c)
		}
		p.WriteString(strings.TrimRight(line, " ") + "\n")
	}
}

// onlyIf returns text if the condition holds, and otherwise "".
func onlyIf(condition bool, text string) string {
	if condition {
		return text
	}
	return ""
}

// integer is any type in which answers count things.
type integer interface{ ~int | ~uint32 | ~uint64 }

func number[N integer](n N) string { return strconv.FormatUint(uint64(n), 10) }

// unlessZero formats n, or returns "" if it is 0.
func unlessZero[N integer](n N) string { return onlyIf(n != 0, number(n)) }

func counted[N integer](n N, noun string) string { return number(n) + " " + noun + onlyIf(n != 1, "s") }

func onOff(on bool) string { return cmp.Or(onlyIf(on, "on"), "off") }

// span formats a duration with its two largest units.
func span(d time.Duration) string {
	switch {
	case d < 0:
		return "0s"
	case d < time.Second:
		return fmt.Sprintf("%dms", d.Milliseconds())
	case d < 10*time.Second:
		return strings.Replace(fmt.Sprintf("%.1fs", d.Truncate(100*time.Millisecond).Seconds()), ".0s", "s", 1)
	case d < time.Minute:
		return fmt.Sprintf("%ds", d/time.Second)
	case d < time.Hour:
		return inUnits(d, time.Minute, "m", time.Second, "s")
	case d < 24*time.Hour:
		return inUnits(d, time.Hour, "h", time.Minute, "m")
	default:
		return inUnits(d, 24*time.Hour, "d", time.Hour, "h")
	}
}

func inUnits(d, large time.Duration, largeName string, small time.Duration, smallName string) string {
	rest := int(d % large / small)
	return number(int(d/large)) + largeName + onlyIf(rest > 0, number(rest)+smallName)
}
