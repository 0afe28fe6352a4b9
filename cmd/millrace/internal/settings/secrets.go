package settings

import (
	"bytes"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"millrace/cmd/millrace/internal/cli"
	"millrace/internal/base/secure"
	"millrace/internal/base/textfile"
	"millrace/node"
)

// loadSecrets sets the secrets of c from the files that the flags name.
func loadSecrets(fs *pflag.FlagSet, c *node.Config) error {
	var err error
	if c.Secret, c.SecondSecret, err = clusterSecrets(fs); err != nil {
		return err
	}
	if c.Secret != nil {
		c.ReadSecrets = func() (first, second []byte, err error) { return clusterSecrets(fs) }
	}
	if c.HTTPToken, err = cli.SecretFile(fs, "http-token-file"); err != nil {
		return err
	}
	password, err := cli.ReadSecret(fs, "requirepass-file")
	switch {
	case err != nil:
		return err
	case password.Text != "" && c.RequirePass != "":
		return cli.UsageError("requirepass-file: requirepass is set too")
	case password.Text != "":
		// A client that reads the same file without decoding it sends the byte order mark too.
		c.RequirePass, c.SecondPass = password.Text, password.Raw
	}
	for _, flag := range []string{"tls-key-file", "peer-tls-key-file", "http-tls-key-file", "tier-identity-file"} {
		if path := fs.Lookup(flag).Value.String(); path != "" {
			if err := secure.CheckPrivate(path); err != nil {
				return cli.UsageError("%s: %v", flag, err)
			}
		}
	}
	return nil
}

// clusterSecrets returns the one or two lines of the file with the cluster secret, or nil if the
// flag is not set.
func clusterSecrets(fs *pflag.FlagSet) (first, second []byte, err error) {
	path := fs.Lookup("cluster-secret-file").Value.String()
	if path == "" {
		return nil, nil, nil
	}
	lines, err := readClusterSecret(path)
	switch {
	case err != nil:
		return nil, nil, cli.UsageError("cluster-secret-file: %v", err)
	case lines == "":
		return nil, nil, cli.UsageError("cluster-secret-file: %s is empty", path)
	}
	one, two, hasTwo := strings.Cut(lines, "\n")
	if !hasTwo {
		return []byte(one), nil, nil
	}
	if strings.Contains(two, "\n") {
		return nil, nil, cli.UsageError("cluster-secret-file: the file has more than two lines: the first is the secret, the second is accepted too")
	}
	return []byte(strings.TrimSpace(one)), []byte(strings.TrimSpace(two)), nil
}

// readClusterSecret returns the lines of a file with cluster secrets, without blanks around them.
//
// A secret is bytes and not text: a byte order mark is part of it, and all releases must derive the same
// secret from one file. Only a file whose bytes are not one or two secrets is decoded. PowerShell writes
// such a file, because in UTF-16 a zero byte follows the last line end.
func readClusterSecret(path string) (string, error) {
	if err := secure.CheckPrivate(path); err != nil {
		return "", err
	}
	b, err := textfile.ReadBytes(path, textfile.MaxSecretBytes)
	if err != nil {
		return "", err
	}
	raw := strings.TrimSpace(string(b))
	lines := strings.Split(raw, "\n")
	tooShort := func(line string) bool { return len(strings.TrimSpace(line)) < node.MinSecretBytes }
	if len(lines) <= 2 && !slices.ContainsFunc(lines, tooShort) {
		return raw, nil
	}
	// Running clusters have secrets from UTF-16 without a mark. The zero byte of an ASCII character tells its byte order.
	if zero := bytes.IndexByte(b[:min(len(b), 4)], 0); zero >= 0 && !textfile.HasMark(string(b)) {
		b = append([]byte([]string{textfile.MarkBE, textfile.MarkLE}[zero%2]), b...)
	}
	text, err := textfile.Decode(b)
	if err != nil {
		return "", fmt.Errorf("%s must have one or two lines of at least %d bytes each; reading it as text has failed too (%w)", path, node.MinSecretBytes, err)
	}
	return strings.TrimSpace(text), nil
}

// SecretIsUndecoded reports whether the cluster secret differs from the text that an editor shows.
func SecretIsUndecoded(c *node.Config) bool { return textfile.HasMark(string(c.Secret)) }

// ReadSecrets returns the lines of a file with secrets.
func ReadSecrets(path string) ([]string, error) {
	text, err := readClusterSecret(path)
	if err != nil {
		return nil, err
	}
	var lines []string
	for line := range strings.Lines(text) {
		if line = strings.TrimSpace(line); len(line) < node.MinSecretBytes {
			return nil, cli.UsageError("%s: a secret has %d bytes; at least %d are needed", path, len(line), node.MinSecretBytes)
		}
		lines = append(lines, line)
	}
	if len(lines) == 0 || len(lines) > 2 {
		return nil, cli.UsageError("%s has %d lines; one or two secrets are needed", path, len(lines))
	}
	return lines, nil
}
