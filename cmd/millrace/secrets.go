package main

import (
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
		c.RequirePass, c.SecondPass = password.Text, password.Raw()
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
	file, err := readSecret(fs, "cluster-secret-file")
	if file.Text == "" || err != nil {
		return nil, nil, err
	}
	one, two, hasTwo := strings.Cut(clusterSecretText(file), "\n")
	if !hasTwo {
		return []byte(one), nil, nil
	}
	if strings.Contains(two, "\n") {
		return nil, nil, usageError("cluster-secret-file: the file has more than two lines: the first is the secret, the second is accepted too")
	}
	return []byte(strings.TrimSpace(one)), []byte(strings.TrimSpace(two)), nil
}

// clusterSecretText returns the lines of a file with cluster secrets. The bytes count as they are, with
// a byte order mark, because a node of release 0.1 accepts no other secret during an upgrade. Only a
// file that release 0.1 refuses is decoded, such as UTF-16 from PowerShell.
func clusterSecretText(file textfile.Secret) string {
	lines := strings.Split(file.Raw(), "\n")
	if len(lines) > 2 || slices.ContainsFunc(lines, func(l string) bool { return len(strings.TrimSpace(l)) < node.MinSecretBytes }) {
		return file.Text
	}
	return file.Raw()
}

// secretIsUndecoded reports whether the cluster secret differs from the text that an editor shows.
func secretIsUndecoded(fs *pflag.FlagSet) bool {
	file, err := readSecret(fs, "cluster-secret-file")
	return err == nil && clusterSecretText(file) != file.Text
}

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
