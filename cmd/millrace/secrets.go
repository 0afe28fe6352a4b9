package main

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/pflag"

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
	if c.HTTPToken, err = secretFile(fs, "http-token-file"); err != nil {
		return err
	}
	password, err := readSecret(fs, "requirepass-file")
	switch {
	case err != nil:
		return err
	case password.Text != "" && c.RequirePass != "":
		return usageError("requirepass-file: requirepass is set too")
	case password.Text != "":
		c.RequirePass, c.SecondPass = password.Text, password.Raw
	}
	for _, flag := range []string{"tls-key-file", "peer-tls-key-file", "http-tls-key-file", "tier-identity-file"} {
		if path := fs.Lookup(flag).Value.String(); path != "" {
			if err := secure.CheckPrivate(path); err != nil {
				return usageError("%s: %v", flag, err)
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
		return nil, nil, usageError("cluster-secret-file: %v", err)
	case lines == "":
		return nil, nil, usageError("cluster-secret-file: %s is empty", path)
	}
	one, two, hasTwo := strings.Cut(lines, "\n")
	if !hasTwo {
		return []byte(one), nil, nil
	}
	if strings.Contains(two, "\n") {
		return nil, nil, usageError("cluster-secret-file: the file has more than two lines: the first is the secret, the second is accepted too")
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
	text, err := textfile.Decode(b)
	if err != nil {
		return "", fmt.Errorf("%s has neither one or two lines of at least %d bytes, nor text: %w", path, node.MinSecretBytes, err)
	}
	return strings.TrimSpace(text), nil
}

// secretIsUndecoded reports whether the cluster secret differs from the text that an editor shows.
func secretIsUndecoded(c *node.Config) bool { return textfile.HasMark(string(c.Secret)) }

// secretFile returns the text of the file that a flag names, without blanks around it, or ""
// if the flag is not set.
func secretFile(fs *pflag.FlagSet, flag string) (string, error) {
	secret, err := readSecret(fs, flag)
	return secret.Text, err
}

// readSecret reads the file that a flag names. The secret is empty if the flag is not set.
func readSecret(fs *pflag.FlagSet, flag string) (secret textfile.Secret, err error) {
	path := fs.Lookup(flag).Value.String()
	if path == "" {
		return secret, nil
	}
	if err := secure.CheckPrivate(path); err != nil {
		return secret, usageError("%s: %v", flag, err)
	}
	if secret, err = textfile.ReadSecret(path); err != nil {
		return secret, usageError("%s: %v", flag, err)
	}
	if secret.Text == "" { // an empty secret must not count as no secret
		return secret, usageError("%s: %s is empty", flag, path)
	}
	return secret, nil
}
