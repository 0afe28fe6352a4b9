package textfile

import (
	"fmt"
	"io"
	"os"
	"os/user"
	"strings"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// ReadBytes returns the bytes of a file. It refuses one with more than maxBytes, and does not read the rest.
func ReadBytes(path string, maxBytes int64) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	b, err := io.ReadAll(io.LimitReader(f, maxBytes+1))
	if int64(len(b)) > maxBytes {
		return nil, fmt.Errorf("%s is too large: such a file may have at most %d bytes", path, maxBytes)
	}
	return b, err
}

// Read returns the text of a file of at most maxBytes, as [Decode] does. Its errors name the file.
func Read(path string, maxBytes int64) (string, error) {
	b, err := ReadBytes(path, maxBytes)
	if err != nil {
		return "", err
	}
	text, err := Decode(b)
	if err != nil {
		return "", fmt.Errorf("%s: %w", path, err)
	}
	return text, nil
}

// MaxPEMBytes limits a file of certificates or keys. All public authorities together need about 250 KiB.
const MaxPEMBytes = 4 << 20

// ReadPEM returns the content of a PEM file in the form that package pem reads. It does not demand UTF-8,
// because the blocks are ASCII, and OpenSSL writes the remarks between them in any encoding.
func ReadPEM(path string) ([]byte, error) {
	b, err := ReadBytes(path, MaxPEMBytes)
	if err != nil {
		return nil, err
	}
	if b, _, err = transform.Bytes(unicode.BOMOverride(transform.Nop), b); err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	text := lineEnds.Replace(string(b))
	// A zero byte beside the blocks does no harm, and tools in C may end a file with one.
	before, _, hasZero := strings.Cut(text, "\x00")
	if hasZero && !strings.Contains(text, "-----BEGIN ") {
		return nil, fmt.Errorf("%s is not in the format PEM: line %d: %s", path, 1+strings.Count(before, "\n"), zeroByte)
	}
	// A chain that was joined from several files has several marks, and each would hide a block.
	return []byte(strings.ReplaceAll(text, markUTF8, "")), nil
}

// Path replaces a leading ~ or ~/ by the home directory. It returns s unchanged if there is no home.
func Path(s string) string {
	if s != "~" && !strings.HasPrefix(s, "~/") {
		return s
	}
	if home, err := os.UserHomeDir(); err == nil {
		return home + s[1:]
	}
	if u, err := user.Current(); err == nil && u.HomeDir != "" {
		return u.HomeDir + s[1:]
	}
	return s
}
