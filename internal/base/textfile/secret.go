package textfile

import (
	"bytes"
	"fmt"
	"io"
	"strings"
)

// MaxSecretBytes limits a file with a password, a token or a key.
const MaxSecretBytes = 1 << 20

// Secret is the content of a file with a password or a token, without blanks around it.
type Secret struct {
	Text string // decoded; line ends within it stay as they are
	Raw  string // as a client sends it that does not decode the file
}

// ReadSecret reads a text file of at most MaxSecretBytes. Its errors name the file.
func ReadSecret(path string) (Secret, error) {
	b, err := ReadBytes(path, MaxSecretBytes)
	if err != nil {
		return Secret{}, err
	}
	text, err := io.ReadAll(NewReader(bytes.NewReader(b)))
	if err != nil {
		return Secret{}, fmt.Errorf("%s: %w", path, err)
	}
	return Secret{Text: strings.TrimSpace(string(text)), Raw: strings.TrimSpace(string(b))}, nil
}
