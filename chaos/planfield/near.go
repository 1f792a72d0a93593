package planfield

import "fmt"

// Near returns the part of an error message that suggests the intended word, or "" if none of the
// words is similar.
func Near(text string, words []string) string {
	best, least := "", 1+len(text)/3
	for _, w := range words {
		if d := editDistance(text, w, least); d <= least && (best == "" || d < least) {
			best, least = w, d
		}
	}
	if best == "" {
		return ""
	}
	return fmt.Sprintf("; did you mean %q?", best)
}

// maxWord bounds the bytes of a word that is compared.
const maxWord = 256

// editDistance returns the number of letters to change to turn a into b, or any number above most
// if it exceeds most.
func editDistance(a, b string, most int) int {
	if len(a) > len(b)+most || len(b) > len(a)+most || len(a) > maxWord {
		return most + 1
	}
	row := make([]int, len(b)+1)
	for j := range row {
		row[j] = j
	}
	for i := range len(a) {
		diagonal := row[0]
		row[0] = i + 1
		for j := range len(b) {
			change := diagonal
			if a[i] != b[j] {
				change++
			}
			diagonal = row[j+1]
			row[j+1] = min(change, row[j]+1, row[j+1]+1)
		}
	}
	return row[len(b)]
}
