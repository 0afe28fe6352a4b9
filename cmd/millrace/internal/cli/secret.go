package cli

import (
	"github.com/spf13/pflag"

	"millrace/internal/base/secure"
	"millrace/internal/base/textfile"
)

// PasswordEnv has the password of --user. A server does not take it for a setting.
const PasswordEnv = EnvPrefix + "PASSWORD"

// SecretFile returns the text of the file that a flag names, without blanks around it, or ""
// if the flag is not set.
func SecretFile(fs *pflag.FlagSet, flag string) (string, error) {
	secret, err := ReadSecret(fs, flag)
	return secret.Text, err
}

// ReadSecret reads the file that a flag names. The secret is empty if the flag is not set.
func ReadSecret(fs *pflag.FlagSet, flag string) (secret textfile.Secret, err error) {
	path := fs.Lookup(flag).Value.String()
	if path == "" {
		return secret, nil
	}
	if err := secure.CheckPrivate(path); err != nil {
		return secret, UsageError("%s: %v", flag, err)
	}
	if secret, err = textfile.ReadSecret(path); err != nil {
		return secret, UsageError("%s: %v", flag, err)
	}
	if secret.Text == "" { // an empty secret must not count as no secret
		return secret, UsageError("%s: %s is empty", flag, path)
	}
	return secret, nil
}
