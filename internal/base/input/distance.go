package input

// Distance returns the Levenshtein distance of a and b: the number of letters to insert, to
// remove or to replace that makes one of the other.
func Distance(a, b string) int {
	row := make([]int, len(b)+1) // the distances of the letters of a so far to each start of b
	for j := range row {
		row[j] = j
	}
	for i := range len(a) {
		diagonal := row[0]
		row[0] = i + 1
		for j := range len(b) {
			replaced := diagonal
			if a[i] != b[j] {
				replaced++
			}
			diagonal = row[j+1]
			row[j+1] = min(replaced, row[j]+1, row[j+1]+1)
		}
	}
	return row[len(b)]
}
