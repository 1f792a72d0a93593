package prose

import (
	"fmt"
	"strconv"
	"strings"
	"time"
)

// TextIf returns text if the condition holds, and otherwise "".
func TextIf(condition bool, text string) string {
	if condition {
		return text
	}
	return ""
}

// Pluralize formats n with a noun, adding "s" for the plural, as in "2 locks".
func Pluralize[N ~int | ~uint32 | ~uint64](n N, noun string) string {
	return strconv.FormatUint(uint64(n), 10) + " " + noun + TextIf(n != 1, "s")
}

// Capitalize converts the first letter of an ASCII string to upper case.
func Capitalize(s string) string {
	if s == "" {
		return ""
	}
	return strings.ToUpper(s[:1]) + s[1:]
}

// FormatDuration formats a duration with its two largest units.
func FormatDuration(d time.Duration) string {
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
		return formatTwoUnits(d, time.Minute, "m", time.Second, "s")
	case d < 24*time.Hour:
		return formatTwoUnits(d, time.Hour, "h", time.Minute, "m")
	default:
		return formatTwoUnits(d, 24*time.Hour, "d", time.Hour, "h")
	}
}

func formatTwoUnits(d, large time.Duration, largeName string, small time.Duration, smallName string) string {
	rest := int(d % large / small)
	return strconv.Itoa(int(d/large)) + largeName + TextIf(rest > 0, strconv.Itoa(rest)+smallName)
}

// FormatBytes formats a number of bytes.
func FormatBytes(n int64) string {
	switch {
	case n < 1<<10:
		return fmt.Sprintf("%d B", n)
	case n < 1<<20:
		return fmt.Sprintf("%.1f KiB", float64(n)/(1<<10))
	case n < 1<<30:
		return fmt.Sprintf("%.1f MiB", float64(n)/(1<<20))
	default:
		return fmt.Sprintf("%.1f GiB", float64(n)/(1<<30))
	}
}
