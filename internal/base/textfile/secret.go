package textfile

import (
	"slices"
	"strings"
	"unicode"
)

// MaxSecretBytes limits a file with a password, a token or a key.
const MaxSecretBytes = 1 << 20

// Secret is the content of a file with a password, a token or a key. Such a file may hold any bytes.
type Secret struct {
	// Text is the secret without blanks around it. It is decoded if the file is text with a byte
	// order mark or in UTF-16. Otherwise it has the bytes of the file.
	Text string

	saved string // the whole file
}

// ReadSecret reads a file of at most MaxSecretBytes.
func ReadSecret(path string) (Secret, error) {
	b, err := ReadBytes(path, MaxSecretBytes)
	if err != nil {
		return Secret{}, err
	}
	return parseSecret(b), nil
}

func parseSecret(b []byte) Secret {
	s := Secret{saved: string(b)}
	s.Text = s.Raw()
	if order, mark := detect(b); order != nil || mark > 0 {
		if text, err := Decode(b); err == nil && (order == nil || typed(text, mark > 0)) {
			s.Text = strings.TrimSpace(text)
		}
	}
	return s
}

// typed reports whether text, which was decoded as UTF-16, comes from an editor. Most random bytes are
// valid UTF-16 too, but they give characters from all over Unicode, and no line end.
func typed(text string, marked bool) bool {
	const endOfAlphabets = 0x800 // Latin, Greek, Cyrillic, Hebrew and Arabic lie below
	alphabetic, others := 0, 0
	for _, r := range text {
		switch {
		case unicode.IsControl(r) && !unicode.IsSpace(r):
			return false
		case r < endOfAlphabets:
			alphabetic++
		default:
			others++
		}
	}
	return alphabetic >= 3*others || marked && strings.HasSuffix(text, "\n")
}

// Raw returns the bytes of the file without blanks around them. Release 0.1 takes them for the
// secret, and so does a client that does not decode the file.
func (s Secret) Raw() string { return strings.TrimSpace(s.saved) }

// Try calls logIn with Text. If that fails and the file has other bytes, Try repeats it with those,
// because a server may have got its password from the same file without decoding it. If all
// attempts fail, Try returns the first error.
func (s Secret) Try(logIn func(password string) error) error {
	err := logIn(s.Text)
	if err == nil {
		return nil
	}
	for _, other := range slices.Compact([]string{s.Text, s.Raw(), strings.TrimRight(s.saved, "\r\n")})[1:] {
		if other != "" && logIn(other) == nil {
			return nil
		}
	}
	return err
}
