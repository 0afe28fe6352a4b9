package textfile

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/iotest"
	"unicode/utf16"
	"unicode/utf8"
)

func inUTF16(order binary.AppendByteOrder, text string) string {
	var b []byte
	for _, unit := range utf16.Encode([]rune(text)) {
		b = order.AppendUint16(b, unit)
	}
	return string(b)
}

// encodings returns text in each encoding. The first three have a mark.
func encodings(text string) []string {
	return []string{markUTF8 + text, MarkLE + inUTF16(binary.LittleEndian, text), MarkBE + inUTF16(binary.BigEndian, text), text}
}

func save(t *testing.T, content string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestEncodings(t *testing.T) {
	for _, text := range []string{"", "a", "a,b\r\nZoë,😀 \ufffd\r", strings.Repeat("x😀é\n", 3000)} {
		for i, saved := range encodings(text) {
			if got, err := io.ReadAll(NewReader(iotest.OneByteReader(strings.NewReader(saved)))); string(got) != text || err != nil {
				t.Errorf("encoding %d of %.20q: %.20q, %v", i, text, got, err)
			}
		}
	}
}

func TestNotText(t *testing.T) {
	for _, tc := range []struct {
		saved, before, cause string
		line                 int
	}{
		{"a\r\nb\rc\nZo\xeb\n", "a\r\nb\rc\nZo", "Latin-1", 4},
		{"caf\xc3", "caf", "not UTF-8", 1},
		{MarkLE + "a\x00\n\x001\x002", "a\n1", "half a character", 2},
		{MarkLE + "\xfd\xff\x3d\xd8", "\ufffd", "half a character", 1},
		{MarkBE + "\xd8\x3d\xde\x00\xde\x00\x00a", "😀", "half a character", 1},
		{"text\n\x00", "text\n", "zero byte", 2},
		{inUTF16(binary.LittleEndian, "a\n"), "a", "UTF-16 without a byte order mark", 1},
		{inUTF16(binary.BigEndian, "a\n"), "", "UTF-16 without a byte order mark", 1},
		{MarkLE + "\x00\x00a\x00\x00\x00", "", "UTF-32", 1},
		{"\x1f\x8b\x08\x00", "\x1f", "compressed", 1},
		{"PK\x03\x04\x14\x00", "PK\x03\x04\x14", "binary", 1},
	} {
		got, err := io.ReadAll(NewReader(strings.NewReader(tc.saved)))
		if e, ok := errors.AsType[*EncodingError](err); !ok || e.Line != tc.line || !strings.Contains(e.Cause, tc.cause) || string(got) != tc.before {
			t.Errorf("%q: %q, %v", tc.saved, got, err)
		}
	}
}

func TestRead(t *testing.T) {
	path := save(t, markUTF8+"a\r\nb\rc\n")
	if got, err := Read(path, 10); got != "a\nb\nc\n" || err != nil {
		t.Errorf("%q, %v", got, err)
	}
	for _, large := range []string{path, "/dev/zero"} {
		if _, err := Read(large, 9); err == nil || !strings.Contains(err.Error(), "at most 9 bytes") {
			t.Errorf("%s: %v", large, err)
		}
	}
}

func TestReadPEM(t *testing.T) {
	const block = "-----BEGIN X-----\nAA==\n-----END X-----\n"
	cases := map[string]string{markUTF8 + block + markUTF8 + block: block + block, "Zo\xeb\n" + block: "Zo\xeb\n" + block}
	cases[block+"\x00"] = block + "\x00"
	for _, saved := range encodings(strings.ReplaceAll(block, "\n", "\r\n")) {
		cases[saved] = block
	}
	for saved, want := range cases {
		if got, err := ReadPEM(save(t, saved)); string(got) != want || err != nil {
			t.Errorf("%q: %q, %v", saved, got, err)
		}
	}
}

func TestPath(t *testing.T) {
	t.Setenv("HOME", "/the-home")
	for s, want := range map[string]string{"~": "/the-home", "~/a": "/the-home/a", "~bob/a": "~bob/a", "a/~": "a/~", "": ""} {
		if got := Path(s); got != want {
			t.Errorf("%q: %q, want %q", s, got, want)
		}
	}
}

func TestSecretAsText(t *testing.T) {
	for _, password := range []string{"correct-horse-42", "p пароль"} {
		for _, end := range []string{"", "\n", " \r\n"} {
			for _, saved := range encodings(password + end) {
				if s, err := ReadSecret(save(t, saved)); s.Text != password || s.Raw != strings.TrimSpace(saved) || err != nil {
					t.Errorf("%q: %q, %v", saved, s.Text, err)
				}
			}
		}
	}
}

func TestSecretKeepsInnerLineEnds(t *testing.T) {
	if s, err := ReadSecret(save(t, "a\r\nb\rc\n")); s.Text != "a\r\nb\rc" || err != nil {
		t.Errorf("%q, %v", s.Text, err)
	}
}

// TestErrorsNameFileAndCause also shows that no error quotes the file.
func TestErrorsNameFileAndCause(t *testing.T) {
	latin1, unmarked := save(t, "hunter2\xe9\n"), save(t, inUTF16(binary.LittleEndian, "hunter2\r\n"))
	check := func(err error, path, cause string) {
		t.Helper()
		if text := fmt.Sprint(err); !strings.Contains(text, path) || !strings.Contains(text, cause) || strings.Contains(text, "hunter2") {
			t.Errorf("want %q: %v", cause, err)
		}
	}
	for path, cause := range map[string]string{latin1: notUTF8, unmarked: zeroByte} {
		_, err := Read(path, 100)
		check(err, path, cause)
		_, err = ReadSecret(path)
		check(err, path, cause)
	}
	_, err := ReadPEM(unmarked)
	check(err, unmarked, zeroByte)
}

// FuzzReader checks that the result is UTF-8 however the input is cut, and that text survives each encoding.
func FuzzReader(f *testing.F) {
	for _, saved := range encodings("a\r\né😀") {
		f.Add(saved)
	}
	f.Fuzz(func(t *testing.T, saved string) {
		whole, err := io.ReadAll(NewReader(strings.NewReader(saved)))
		cut, cutErr := io.ReadAll(NewReader(iotest.OneByteReader(strings.NewReader(saved))))
		if !utf8.Valid(whole) || string(whole) != string(cut) || (err == nil) != (cutErr == nil) {
			t.Fatalf("%q, %v; byte by byte %q, %v", whole, err, cut, cutErr)
		}
		for _, again := range encodings(string(whole))[:3] {
			if got, err := Decode([]byte(again)); got != lineEnds.Replace(string(whole)) || err != nil {
				t.Fatalf("%q: %q, %v", again, got, err)
			}
		}
	})
}
