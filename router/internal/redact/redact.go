package redact

import (
	"slices"

	"millrace/internal/protocol/command"
)

// Placeholder replaces a secret where commands are shown.
var Placeholder = []byte("(redacted)")

// Secrets returns argv, or a copy in which passwords are replaced.
func Secrets(argv [][]byte) [][]byte {
	all, first := argv, 0
	for i := inner(argv); i > 0; i = inner(argv) {
		argv, first = argv[i:], first+i
	}
	var hide []int
	switch {
	case len(argv) < 2:
	case command.IsWord(argv[0], "AUTH"):
		for i := 1; i < len(argv); i++ {
			hide = append(hide, i)
		}
	case command.IsWord(argv[0], "HELLO"), command.IsWord(argv[0], "MIGRATE"):
		// What follows AUTH is hidden even if the user's name is missing: HELLO 3 AUTH pw.
		for i := 1; i < len(argv); i++ {
			if command.IsWord(argv[i], "AUTH") || command.IsWord(argv[i], "AUTH2") {
				hide = append(hide, i+1, i+2)
				i += 2
			}
		}
	case command.IsWord(argv[0], "ACL") && command.IsWord(argv[1], "SETUSER"):
		for i := 3; i < len(argv); i++ {
			hide = append(hide, i)
		}
	case command.IsWord(argv[0], "MILLRACE") && command.IsWord(argv[1], "SECRET"):
		for i := 3; i < len(argv); i++ { // marks of secrets, with which somebody could test guesses
			hide = append(hide, i)
		}
	case command.IsWord(argv[0], "CONFIG") && command.IsWord(argv[1], "SET"):
		for i := 2; i+1 < len(argv); i += 2 {
			if isSecretParameter(argv[i]) {
				hide = append(hide, i+1)
			}
		}
	}
	if len(hide) == 0 {
		return all
	}
	out := slices.Clone(all)
	for _, i := range hide {
		if i < len(argv) {
			out[first+i] = Placeholder
		}
	}
	return out
}

// inner returns where the command begins that argv has as arguments, or 0 if there is none.
// COMMAND GETKEYS, COMMAND GETKEYSANDFLAGS and ACL DRYRUN have one.
func inner(argv [][]byte) int {
	switch {
	case len(argv) > 2 && command.IsWord(argv[0], "COMMAND"):
		return 2
	case len(argv) > 3 && command.IsWord(argv[0], "ACL") && command.IsWord(argv[1], "DRYRUN"):
		return 3
	}
	return 0
}

// secretParameters are the parameters of Redis's CONFIG SET whose values are passwords.
// Millrace knows only requirepass, but a client that sends another still sends a secret.
var secretParameters = []string{"REQUIREPASS", "MASTERAUTH", "MASTERUSER", "TLS-KEY-FILE-PASS", "TLS-CLIENT-KEY-FILE-PASS"}

func isSecretParameter(name []byte) bool {
	return slices.ContainsFunc(secretParameters, func(secret string) bool { return command.IsWord(name, secret) })
}
