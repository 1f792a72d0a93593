package planfield

import "fmt"

// DidYouMean returns a "did you mean" suffix for an error message, or "" if there is no close match.
func DidYouMean(text string, words []string) string {
	best, bestDistance := "", 1+len(text)/3
	for _, w := range words {
		if d := editDistance(text, w, bestDistance); d <= bestDistance && (best == "" || d < bestDistance) {
			best, bestDistance = w, d
		}
	}
	if best == "" {
		return ""
	}
	return fmt.Sprintf("; did you mean %q?", best)
}

// maxSuggestLen is the length in bytes above which words are not compared.
const maxSuggestLen = 256

// editDistance returns the Levenshtein distance between a and b. Results above limit are not exact.
func editDistance(a, b string, limit int) int {
	if len(a) > len(b)+limit || len(b) > len(a)+limit || len(a) > maxSuggestLen {
		return limit + 1
	}
	row := make([]int, len(b)+1)
	for j := range row {
		row[j] = j
	}
	for i := range len(a) {
		diagonal := row[0]
		row[0] = i + 1
		for j := range len(b) {
			substitution := diagonal
			if a[i] != b[j] {
				substitution++
			}
			diagonal = row[j+1]
			row[j+1] = min(substitution, row[j]+1, row[j+1]+1)
		}
	}
	return row[len(b)]
}
