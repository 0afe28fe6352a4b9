package pinned

import (
	"crypto/sha256"
	"fmt"
	"io"
	"math"
	"math/big"
	"math/rand/v2"
	"strconv"
	"strings"
	"testing"
	"unicode"
)

// checkSum compares the output of write with that of Go 1.26.8, where the functions of this package were those of Go itself.
func checkSum(t *testing.T, want string, write func(w io.Writer)) {
	t.Helper()
	h := sha256.New()
	write(h)
	if got := fmt.Sprintf("%.8x", h.Sum(nil)); got != want {
		t.Errorf("the results have the sum %s, and those of Go 1.26 have %s", got, want)
	}
}

func TestEveryCharacter(t *testing.T) {
	checkSum(t, "a15591e7ba4a9703", func(w io.Writer) {
		for r := range unicode.MaxRune + 1 {
			if !unicode.IsPrint(r) && !unicode.IsSpace(r) {
				continue
			}
			s := string(r)
			if quoted := Escape(strconv.Quote(s)); quoted == `"`+s+`"` || unicode.IsSpace(r) || IsLetter(r) {
				fmt.Fprintln(w, quoted, ToLower(s), IsLetter(r), unicode.IsSpace(r))
			}
			for other := unicode.SimpleFold(r); other != r; other = unicode.SimpleFold(other) {
				if EqualFold("a"+s, "A"+string(other)) {
					fmt.Fprintln(w, r, other)
				}
			}
		}
	})
}

func TestLaterCharacters(t *testing.T) {
	if got := Escape(strconv.Quote("é\xff\ua7cb\U0001fae9")); got != `"é\xff\ua7cb\U0001fae9"` {
		t.Errorf("quoted as %s", got)
	}
	if got := ToLower("É\ua7cb"); got != "é\ua7cb" {
		t.Errorf("the lower case is %+q", got)
	}
}

func TestFloats(t *testing.T) {
	checkSum(t, "d344d4062604a013", func(w io.Writer) {
		random := rand.New(rand.NewPCG(1, 2))
		read := func(s string) {
			f, err := ParseFloat(s)
			fmt.Fprintln(w, math.Float64bits(f), err == nil)
		}
		for range 3000 {
			f := math.Float64frombits(random.Uint64() >> 1)
			if random.IntN(2) == 0 {
				f = float64(random.Uint64()>>random.IntN(64)) / float64(uint64(1)<<random.IntN(12))
			}
			for _, digits := range []int{-1, 14, 17} {
				text := strconv.FormatFloat(f, 'g', digits, 64)
				fmt.Fprintln(w, text)
				read(text)
			}
			if math.IsNaN(f) {
				continue
			}
			halfway := new(big.Float).SetPrec(64).SetFloat64(f)
			halfway.Add(halfway, big.NewFloat(math.Nextafter(f, math.Inf(1)))).SetMantExp(halfway, -1)
			for _, text := range []string{strconv.FormatFloat(f, 'e', random.IntN(25), 64), halfway.Text('e', 15+random.IntN(30))} {
				digits, exponent, _ := strings.Cut(strings.Replace(text, ".", "", 1), "e")
				exp, _ := strconv.Atoi(exponent)
				digits += strings.Repeat("0", 790-len(digits)+random.IntN(40))
				exp += []int{0, 0, 0, 20, -20, -20_000}[random.IntN(6)] - len(digits) + 1
				before := []string{"", "-", "+00", "0_"}[random.IntN(4)]
				after := []string{"e", "E", ".e", ".01e", "7e", "_e"}[random.IntN(6)]
				read(before + digits + after + strconv.Itoa(exp))
			}
		}
	})
}
